/**
 * Spreads the search for a group's nodes over several attempts. A group that fits nowhere is tried in every topology
 * domain, and perhaps from every node, which takes seconds in a large cluster. Other pods must not wait that long.
 *
 * An attempt stops making trials when its time is up. The next one runs the same steps, but skips each trial that has
 * already failed. A remembered failure may be outdated, but a success is never remembered.
 */
import type { Clock } from '@flotilla/base';

/**
 * Runs one trial, which returns either its success or the number of pods that fit. Returns 0 in place of a trial for
 * which no time is left.
 * @param key identifies the trial within one placement
 */
export type RunTrial = <Success>(key: string, trial: () => Success | number) => Success | number;

/** The time for the trials of one attempt. They get more if the attempt took longer to reach its first new trial. */
const sliceMs = 25;

export class GroupSearch {
  readonly #clock: Clock;
  /** The results of the failed trials, for each placement of an attempt. Preemption makes several placements. */
  readonly #failures: Map<string, number>[] = [];
  #placements = 0;
  #startedMs = 0;
  #endMs: number | undefined;
  #isPaused = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if this attempt has left trials to the next one. Its failure then says nothing about the group. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  beginAttempt(): void {
    this.#placements = 0;
    this.#startedMs = this.#clock.monotonicMs();
    this.#endMs = undefined;
    this.#isPaused = false;
  }

  beginPlacement(): RunTrial {
    const failures = (this.#failures[this.#placements++] ??= new Map());
    return (key, trial) => {
      const known = failures.get(key);
      if (known !== undefined || !this.#hasTime()) return known ?? 0;
      const result = trial();
      if (typeof result === 'number') failures.set(key, result);
      return result;
    };
  }

  #hasTime(): boolean {
    const nowMs = this.#clock.monotonicMs();
    this.#endMs ??= nowMs + Math.max(sliceMs, nowMs - this.#startedMs);
    this.#isPaused ||= nowMs > this.#endMs;
    return !this.#isPaused;
  }
}
