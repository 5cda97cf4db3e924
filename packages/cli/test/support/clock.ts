/** Provides a simulated clock for CLI tests, so that long waits and timeouts take no real time. */
import type { Clock } from '@flotilla/base';

/**
 * Creates a simulated clock that jumps ahead to its next timer in each iteration of the event loop, so no real time
 * passes.
 */
export function createFastClock(): Clock {
  const timers = new Set<{ readonly atMs: number; run(): void }>();
  let nowMs = 0;
  let isTicking = false;
  const tick = (): void => {
    const [next] = [...timers].sort((a, b) => a.atMs - b.atMs);
    isTicking = next !== undefined;
    if (!next) return;
    timers.delete(next);
    nowMs = next.atMs;
    next.run();
    setImmediate(tick);
  };
  return {
    wallMs: () => nowMs,
    monotonicMs: () => nowMs,
    after(delayMs, run) {
      const timer = { atMs: nowMs + delayMs, run };
      timers.add(timer);
      if (!isTicking) setImmediate(tick);
      isTicking = true;
      return { cancel: () => void timers.delete(timer) };
    },
    every() {
      throw new Error('no command repeats on a period');
    },
  };
}
