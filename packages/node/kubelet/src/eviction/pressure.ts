/**
 * Decides whether a node is under pressure. The logic is pure: the caller passes in the observations and the time. A
 * pressure condition is set as soon as one of its thresholds is crossed, and is cleared after the transition period has
 * passed without a crossed threshold. Pods are evicted once a threshold's grace period is over, until enough of the
 * resource is free again.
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
  /** Maps each currently crossed threshold to the time at which it was first crossed. */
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
