/**
 * Whether a node is under pressure, and since when. Pure: observations and time come in. A condition begins with the first threshold that is
 * crossed, and ends some time after the last one was; pods go once a threshold's grace is over, until enough is free again.
 */
import { signals, type Observations, type PressureCondition } from './signals.ts';
import { isBelow, wantsMore, type EvictionSettings, type Threshold } from './thresholds.ts';

export interface Verdict {
  readonly conditions: ReadonlySet<PressureCondition>;
  /** The thresholds for which pods must be evicted, most urgent first. */
  readonly due: readonly Threshold[];
}

export class Pressure {
  readonly #settings: EvictionSettings;
  /** For each threshold that is crossed now, the time at which it was crossed. */
  #crossedAtMs: ReadonlyMap<Threshold, number> = new Map();
  #due: readonly Threshold[] = [];
  readonly #conditionSeenAtMs = new Map<PressureCondition, number>();

  constructor(settings: EvictionSettings) {
    this.#settings = settings;
  }

  observe(observations: Observations, nowMs: number): Verdict {
    const { thresholds, pressureTransitionMs } = this.#settings;
    const crossed = thresholds.filter((threshold) => {
      const observation = observations[threshold.signal];
      if (!observation) return false;
      return this.#due.includes(threshold) ? wantsMore(threshold, observation) : isBelow(threshold, observation);
    });
    this.#crossedAtMs = new Map(crossed.map((one) => [one, this.#crossedAtMs.get(one) ?? nowMs]));
    for (const { signal } of crossed) this.#conditionSeenAtMs.set(signals[signal].condition, nowMs);
    for (const [condition, seenMs] of this.#conditionSeenAtMs) {
      if (seenMs !== nowMs && nowMs - seenMs >= pressureTransitionMs) this.#conditionSeenAtMs.delete(condition);
    }
    const order = Object.keys(signals);
    this.#due = [...this.#crossedAtMs]
      .filter(([{ graceMs }, sinceMs]) => nowMs - sinceMs >= graceMs)
      .map(([threshold]) => threshold)
      .sort((a, b) => order.indexOf(a.signal) - order.indexOf(b.signal) || a.graceMs - b.graceMs);
    return { conditions: new Set(this.#conditionSeenAtMs.keys()), due: this.#due };
  }
}
