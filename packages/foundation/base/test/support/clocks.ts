/** Provides clocks for tests of code that polls or sleeps between real I/O. */
import { type Clock, type ManualClock, createManualClock, systemClock } from '../../dist/index.js';
import { until } from './until.ts';

export const noon = Date.parse('2026-06-01T12:00:00Z');
export const [minute, hour, day] = [60_000, 3_600_000, 86_400_000];

/**
 * Returns a manual clock that automatically jumps ahead for every timer of up to 2 s, so that a polling loop reaches
 * its deadline without real waiting.
 */
export function createHurriedClock(): ManualClock {
  const manual = createManualClock(undefined, () => Promise.resolve());
  let last = Promise.resolve();
  const after: Clock['after'] = (delayMs, callback) => {
    const dueMs = manual.monotonicMs() + delayMs;
    const timer = manual.after(delayMs, callback);
    if (delayMs > 2_000) return timer;
    const jump = setImmediate(() => {
      last = last.then(() => manual.advance(Math.max(0, dueMs - manual.monotonicMs())));
    });
    return {
      cancel() {
        clearImmediate(jump);
        timer.cancel();
      },
    };
  };
  return Object.assign(Object.create(manual) as ManualClock, { after });
}

export interface SteppedClock extends Clock {
  /** Waits until the code under test has set a timer, and returns that timer's delay in milliseconds. */
  asleep(): Promise<number>;
  /** Advances the clock and fires the pending timers, which wakes the code under test. */
  wake(): Promise<void>;
  /**
   * Wakes the code under test, waits until it sleeps again, and returns the length of that next sleep in milliseconds.
   */
  step(): Promise<number>;
}

/**
 * Returns a clock that a test advances one sleep at a time. It is meant for loops that do real I/O between their
 * sleeps.
 */
export function createSteppedClock(startMs = noon): SteppedClock {
  const timers = new Set<{ readonly delayMs: number; readonly callback: () => void }>();
  let nowMs = 0;
  const asleep = (): Promise<number> => until(() => timers.size > 0).then(() => [...timers][0]?.delayMs ?? NaN);
  const wake = async (): Promise<void> => {
    nowMs += await asleep();
    const due = [...timers];
    timers.clear();
    for (const { callback } of due) callback();
  };
  return {
    ...systemClock,
    wallMs: () => startMs + nowMs,
    monotonicMs: () => nowMs,
    after(delayMs, callback) {
      const timer = { delayMs, callback };
      timers.add(timer);
      return { cancel: () => void timers.delete(timer) };
    },
    asleep,
    wake,
    step: () => wake().then(asleep),
  };
}

/**
 * Returns a clock that speeds up polling. A timer of up to one second fires as soon as `isIdle` resolves, and advances
 * the monotonic time by ten seconds, so a command that polls without success times out almost immediately. Longer
 * timers run in real time.
 */
export function createPollingClock(isIdle: () => Promise<unknown> = () => Promise.resolve()): Clock {
  let nowMs = 0;
  return {
    ...systemClock,
    monotonicMs: () => nowMs,
    after(delayMs, callback) {
      if (delayMs > 1_000) return systemClock.after(delayMs, callback);
      let isCancelled = false;
      const fire = (): void => {
        nowMs += 10_000;
        if (!isCancelled) callback();
      };
      void isIdle().then(() => setTimeout(fire, 2));
      return { cancel: () => void (isCancelled = true) };
    },
  };
}
