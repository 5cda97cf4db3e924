/**
 * Implements timer coalescing. Periodic work is aligned to multiples of its period on the wall clock, so it runs at the
 * same moment in all processes, and on all machines whose clocks are synchronized. A server then wakes up once for all
 * of its clients and can batch their requests. An idle process has cold CPU caches, so each wake-up costs about a
 * millisecond, and Node wakes up even for a canceled timer.
 */
import { hostname } from 'node:os';
import { crc32 } from '../crc32.ts';
import type { Clock } from './clock.ts';

/**
 * If a timer's period is at least this long, each machine shifts its ticks by its own offset instead of ticking
 * together with the other machines. Shorter periods are used only by the small clusters of `flotilla up` and
 * `flotilla init`. With longer periods, such as Kubernetes' 10 s node lease renewal, thousands of nodes would otherwise
 * send requests at the same moment.
 */
const minSpreadPeriodMs = 5_000;
const machinePhaseMs = crc32(Buffer.from(hostname()));

/**
 * The fraction of the period within which an upcoming tick is treated as already reached. This prevents running twice
 * when a timer fires slightly early or the clock was adjusted.
 */
const earlyShare = 1 / 16;

/**
 * Returns the milliseconds until the next tick that all processes share, so that their timers coalesce. Ticks are
 * `periodMs` apart. A tick that is less than 1/16 of a period away is skipped in favor of the following one.
 */
export function untilSharedMoment(clock: Clock, periodMs: number): number {
  const phaseMs = periodMs < minSpreadPeriodMs ? 0 : machinePhaseMs;
  const leftMs = periodMs - ((clock.wallMs() + phaseMs) % periodMs);
  return leftMs < periodMs * earlyShare ? leftMs + periodMs : leftMs;
}
