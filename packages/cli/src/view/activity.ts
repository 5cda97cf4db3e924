/**
 * Tracks whether a cluster is active. During activity, and for a while after it, the view is refreshed each second. In
 * an idle cluster such refreshes would be most of the cluster's work.
 */
import type { Clock } from '@flotilla/base';

/** After a change (a restart, an election), most of what follows is over by this time. */
const settledMs = 10_000;
/** Nothing announces a new leader of the store, or a leader that hangs, so the view asks again after this time. */
const restMs = 10_000;

export class Activity {
  readonly #clock: Clock;
  #changedMs: number;
  #lookedMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#changedMs = clock.monotonicMs();
  }

  /** Something has changed. */
  readonly note = (): void => {
    this.#changedMs = this.#clock.monotonicMs();
  };

  /** Whether a refresh is due. The caller must then refresh. */
  takeTurn(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const isDue = nowMs - this.#changedMs < settledMs || nowMs - this.#lookedMs >= restMs;
    if (isDue) this.#lookedMs = nowMs;
    return isDue;
  }
}
