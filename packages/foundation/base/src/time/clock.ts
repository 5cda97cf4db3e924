/**
 * Defines an injectable clock. All code that waits or measures time takes a `Clock`, so that tests and the simulator
 * can control time.
 */
import { startInterval, startTimer } from './long-timer.ts';

/** A pending timer. `cancel` is idempotent. */
export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Returns the wall-clock time in milliseconds since the epoch. It can jump if the system time is changed. */
  wallMs(): number;
  /** Returns the monotonic time in milliseconds since an arbitrary start. It never decreases. */
  monotonicMs(): number;
  /**
   * Calls `callback` once, after at least `delayMs`. There is no upper limit on the delay. With `unref`, the pending
   * timer does not keep the process alive.
   */
  after(delayMs: number, callback: () => void, options?: { unref?: boolean }): Timer;
  /** Calls `callback` every `periodMs` until cancelled. */
  every(periodMs: number, callback: () => void, options?: { unref?: boolean }): Timer;
}

/** The real clock. */
export const systemClock: Clock = {
  wallMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after: startTimer,
  every: startInterval,
};

/**
 * Resolves after `delayMs`, or as soon as one of the signals is aborted. It never rejects, so callers must check their signal.
 *
 * In a loop, pass several signals instead of one from `AbortSignal.any`. Node 20 keeps a reference for each such combined signal for as
 * long as its source signals live.
 */
export function sleep(clock: Clock, delayMs: number, ...signals: readonly (AbortSignal | undefined)[]): Promise<void> {
  return new Promise((resolve) => {
    if (signals.some((signal) => signal?.aborted === true)) return resolve();
    const finish = (): void => {
      timer.cancel();
      for (const signal of signals) signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = clock.after(delayMs, finish);
    for (const signal of signals) signal?.addEventListener('abort', finish, { once: true });
  });
}
