/**
 * A cheap histogram for values that every call observes. An observation only adds to a bucket; the Prometheus format is
 * built when the metric is scraped.
 */
import type { Histogram, Registry } from '@flotilla/base/prom-client';

/** Takes the observations of one set of labels. */
export interface Observer {
  observe(value: number): void;
}

export interface CountedHistogramOptions {
  readonly name: string;
  readonly help: string;
  /** Upper bounds, rising. */
  readonly buckets: readonly number[];
  readonly registry: Registry;
}

interface Sample {
  readonly metricName: string;
  readonly labels: Readonly<Record<string, string | number>>;
  readonly value: number;
}

class Series<L extends string> implements Observer {
  readonly #labels: Readonly<Record<L, string>>;
  readonly #bounds: readonly number[];
  /** The count of each bucket; the last bucket has no bound. */
  readonly #counts: Float64Array;
  #sum = 0;

  constructor(labels: Readonly<Record<L, string>>, bounds: readonly number[]) {
    this.#labels = labels;
    this.#bounds = bounds;
    this.#counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    let bucket = 0;
    while (value > (this.#bounds[bucket] ?? Infinity)) bucket++;
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#sum += value;
  }

  /** Cumulative bucket counts, as in Prometheus. */
  samples(name: string): readonly Sample[] {
    let count = 0;
    const buckets = [...this.#counts].map((added, i) => {
      count += added;
      return { metricName: `${name}_bucket`, labels: { le: this.#bounds[i] ?? '+Inf', ...this.#labels }, value: count };
    });
    if (count === 0) return [];
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels: this.#labels, value: this.#sum },
      { metricName: `${name}_count`, labels: this.#labels, value: count },
    ];
  }
}

export class CountedHistogram<L extends string> {
  readonly #buckets: readonly number[];
  readonly #series: Series<L>[] = [];

  constructor({ name, help, buckets, registry }: CountedHistogramOptions) {
    this.#buckets = buckets;
    const get = (): unknown => ({
      name,
      help,
      type: 'histogram',
      values: this.#series.flatMap((of) => of.samples(name)),
    });
    // The registry needs only a metric's name and `get`.
    registry.registerMetric({ name, get } as unknown as Histogram);
  }

  /** Returns the observer for these labels. Callers keep it. */
  series(labels: Readonly<Record<L, string>>): Observer {
    const series = new Series(labels, this.#buckets);
    this.#series.push(series);
    return series;
  }
}
