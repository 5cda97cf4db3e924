/** Measures the time that one attempt spends at each extension point. Few attempts get a stopwatch, so the others pay nothing. */
import type { Clock } from '@flotilla/base';

/** The names are the values of kube-scheduler's label `extension_point`. */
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
  /** Whether a postFilter has found a node on which to make room. */
  hasNominated = false;
  readonly #clock: Clock;
  readonly #spentMs = new Map<TimedPoint, number>();
  #running: TimedPoint | undefined;
  #sinceMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Ends the attempt. @returns the milliseconds at each point, in the order of the points' last turns */
  stop(): ReadonlyMap<TimedPoint, number> {
    this.turnTo(undefined);
    return this.#spentMs;
  }

  /** From now on the time counts for this point; with undefined for none. @returns the point for which the time counted so far */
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
