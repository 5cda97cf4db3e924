/**
 * The clock and timers for the methods that wait. A test may replace timers and clocks, so these functions are taken
 * when the module loads.
 */
import { performance } from 'node:perf_hooks';
import timers from 'node:timers/promises';

export const pause: (delayMs: number) => Promise<void> = timers.setTimeout;
export const monotonicMs: () => number = performance.now.bind(performance);
