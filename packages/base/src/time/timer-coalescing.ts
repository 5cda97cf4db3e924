/**
 * Timer coalescing: periodic work runs at multiples of its period on the wall clock, and so at the same moments in all
 * processes, and on all machines whose clocks are set. A server then wakes once for all its clients, and batches their requests.
 */
import type { Clock } from './clock.ts';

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
  const leftMs = periodMs - (clock.wallMs() % periodMs);
  return leftMs < periodMs * earlyShare ? leftMs + periodMs : leftMs;
}
