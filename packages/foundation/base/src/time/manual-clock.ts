/** A fake clock for tests and simulations. */
import type { Clock } from './clock.ts';

export interface ManualClock extends Clock {
  /**
   * Advances the time, and calls the timers that become due, in order. Before each call and at the end, all ready work
   * gets to run, so a timer that it sets is called too.
   */
  advance(ms: number): Promise<void>;
  /** Number of pending timers. */
  readonly pending: number;
}

interface Due {
  readonly atMs: number;
  readonly callback: () => void;
}

async function someTurns(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => void setImmediate(resolve));
}

/**
 * @param startWallMs the wall clock at the start; the monotonic clock starts at 0.
 * @param settle resolves when everything that is ready to run has had its turn. Default: five turns of the event loop.
 */
export function createManualClock(startWallMs = 1_767_225_600_000, settle = someTurns): ManualClock {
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
