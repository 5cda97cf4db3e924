/**
 * Timer coalescing: periodic work in the programs of one machine runs at the same moments. The machine then wakes only
 * once, and the requests reach a server together, so that it can batch them. Each machine has different moments, so the
 * requests of hundreds of machines are still spread evenly.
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
 * How long until the next of the moments that all programs of this machine share, milliseconds. They are `periodMs` apart; the next one
 * is never further away than that and a sixteenth.
 */
export function untilSharedMoment(clock: Clock, periodMs: number): number {
  const leftMs = periodMs - ((clock.wallMs() + ownMomentMs) % periodMs);
  return leftMs < periodMs * earlyShare ? leftMs + periodMs : leftMs;
}
