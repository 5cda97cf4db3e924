/**
 * Timer coalescing: the processes of one machine run their periodic work at the same moments. The machine wakes only
 * once, and the server can batch the requests. Each machine has its own phase, so the requests of hundreds of machines
 * are still spread evenly.
 */
import { hostname } from 'node:os';
import type { Clock } from './clock.ts';
import { crc32 } from '../disk/crc32.ts';

/** Longer than any period, so that two machines get different moments whatever the period is. */
const machineMoments = 3_600_000;
const ownMomentMs = crc32(Buffer.from(hostname())) % machineMoments;

/**
 * A timer may fire a little early, or the clock may have been set. A moment that is less than this share of the period
 * away counts as reached.
 */
const earlyShare = 1 / 16;

/**
 * Milliseconds until the next tick that all processes on this machine share, so that their timers coalesce. Ticks are
 * `periodMs` apart; the result is at most 17/16 of that.
 */
export function untilSharedMoment(clock: Clock, periodMs: number): number {
  const leftMs = periodMs - ((clock.wallMs() + ownMomentMs) % periodMs);
  return leftMs < periodMs * earlyShare ? leftMs + periodMs : leftMs;
}
