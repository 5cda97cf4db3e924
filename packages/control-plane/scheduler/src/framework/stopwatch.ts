/**
 * Measures the time that one scheduling attempt spends at each extension point. Only a sample of attempts is measured,
 * so most attempts have no timing overhead.
 */
import type { Clock } from '@flotilla/base';

/** The extension points that are timed, named as in kube-scheduler's `extension_point` metric label. */
type TimedPoint =
  | 'PreFilter'
  | 'Filter'
  | 'PostFilter'
  | 'PreScore'
  | 'Score'
  | 'Reserve'
  | 'Unreserve'
  | 'Permit'
  | 'PreBind'
  | 'Bind'
  | 'PostBind';

export class Stopwatch {
  /** True if a postFilter plugin nominated a node during this attempt. */
  hasNominated = false;
  readonly #clock: Clock;
  readonly #spentMs = new Map<TimedPoint, number>();
  #running: TimedPoint | undefined;
  #sinceMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Stops timing the attempt.
   * @returns the milliseconds spent at each extension point, ordered by when the point was last active
   */
  stop(): ReadonlyMap<TimedPoint, number> {
    this.turnTo(undefined);
    return this.#spentMs;
  }

  /**
   * Starts attributing time to `point`, or pauses timing if `point` is undefined.
   * @returns the extension point that was being timed until now
   */
  turnTo(point: TimedPoint | undefined): TimedPoint | undefined {
    const [before, nowMs] = [this.#running, this.#clock.monotonicMs()];
    if (before !== undefined) {
      const sumMs = (this.#spentMs.get(before) ?? 0) + nowMs - this.#sinceMs;
      this.#spentMs.delete(before);
      this.#spentMs.set(before, sumMs);
    }
    this.#running = point;
    this.#sinceMs = nowMs;
    return before;
  }
}
