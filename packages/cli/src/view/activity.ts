/**
 * Decides how often the live view is refreshed. While the cluster is changing, and for a while afterwards, the view is
 * refreshed every second. An idle cluster is polled less often, because the refreshes would otherwise be most of its
 * load.
 */
import type { Clock } from '@flotilla/base';

/**
 * How long the view keeps refreshing every second after a change, such as a restart or an election. Most consequences
 * of a change are over by then.
 */
const settledMs = 10_000;
/**
 * The refresh interval for an idle cluster. Polling is still needed, because no event announces a new store leader or a
 * leader that hangs.
 */
const restMs = 10_000;

export class Activity {
  readonly #clock: Clock;
  #changedMs: number;
  #lookedMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#changedMs = clock.monotonicMs();
  }

  /** Records that the cluster has changed, which starts a period of frequent refreshes. */
  readonly note = (): void => {
    this.#changedMs = this.#clock.monotonicMs();
  };

  /**
   * Returns true if the view is due for a refresh. It then records the refresh as done, so the caller must perform it.
   */
  claimRefresh(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const isDue = nowMs - this.#changedMs < settledMs || nowMs - this.#lookedMs >= restMs;
    if (isDue) this.#lookedMs = nowMs;
    return isDue;
  }
}
