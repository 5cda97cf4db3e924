/**
 * Timer coalescing: periodic work runs at multiples of its period on the wall clock, and so at the same moments in all
 * processes, and on all machines whose clocks are set. A server then wakes once for all its clients, and batches their requests.
 */
import { hostname } from 'node:os';
import { crc32 } from '../disk/crc32.ts';
import type { Clock } from './clock.ts';

/**
 * Short periods are those of `up` and `init`, whose clusters are small. With longer ones, such as Kubernetes' 10 s between a node's
 * renewals, each machine has its own phase, or thousands of nodes would arrive at once.
 */
const minSpreadPeriodMs = 5_000;
const machinePhaseMs = crc32(Buffer.from(hostname()));

/**
 * A timer may fire a little early, or the clock may have been set. A moment that is less than this share of the period
 * away counts as reached.
 */
const earlyShare = 1 / 16;

/**
 * Milliseconds until the next tick that all processes share, so that their timers coalesce. Ticks are
 * `periodMs` apart; the result is at most 17/16 of that.
 */
export function untilSharedMoment(clock: Clock, periodMs: number): number {
  const phaseMs = periodMs < minSpreadPeriodMs ? 0 : machinePhaseMs;
  const leftMs = periodMs - ((clock.wallMs() + phaseMs) % periodMs);
  return leftMs < periodMs * earlyShare ? leftMs + periodMs : leftMs;
}
