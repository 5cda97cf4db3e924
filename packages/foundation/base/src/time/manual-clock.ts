/** A fake clock for tests and simulations. */
import type { Clock } from './clock.ts';

export interface ManualClock extends Clock {
  /**
   * Advances the time by `ms` and fires the timers that become due, in order. Pending async work runs before each timer
   * and at the end, so timers that this work sets also fire if they fall due.
   */
  advance(ms: number): Promise<void>;
  /** Number of pending timers. */
  readonly pending: number;
}

interface Due {
  readonly atMs: number;
  readonly callback: () => void;
}

async function someIterations(): Promise<void> {
  // oxlint-disable-next-line mechanisms/no-bare-yield -- the clock is below the code that yields
  for (let iteration = 0; iteration < 5; iteration++) await new Promise((resolve) => void setImmediate(resolve));
}

/**
 * Creates a clock that moves only when `advance` is called.
 * @param startWallMs the initial wall-clock time. The monotonic clock always starts at 0.
 * @param settle waits until all pending async work has run. Default: waits for five event loop iterations.
 */
export function createManualClock(startWallMs = 1_767_225_600_000, settle = someIterations): ManualClock {
  const timers = new Set<Due>();
  let nowMs = 0;

  const after = (delayMs: number, callback: () => void): { cancel(): void } => {
    const due = { atMs: nowMs + delayMs, callback };
    timers.add(due);
    return { cancel: () => void timers.delete(due) };
  };
  const next = (untilMs: number): Due | undefined => {
    let earliest: Due | undefined;
    for (const due of timers) if (due.atMs <= untilMs && due.atMs < (earliest?.atMs ?? Infinity)) earliest = due;
    return earliest;
  };

  return {
    wallMs: () => startWallMs + nowMs,
    monotonicMs: () => nowMs,
    after,
    every(periodMs, callback) {
      let timer = after(periodMs, function again() {
        timer = after(periodMs, again);
        callback();
      });
      return { cancel: () => timer.cancel() };
    },
    async advance(ms) {
      const untilMs = nowMs + ms;
      await settle();
      for (let due = next(untilMs); due; due = next(untilMs)) {
        timers.delete(due);
        nowMs = Math.max(nowMs, due.atMs);
        due.callback();
        await settle();
      }
      nowMs = untilMs;
      await settle();
    },
    get pending() {
      return timers.size;
    },
  };
}
