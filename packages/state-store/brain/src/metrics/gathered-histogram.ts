/**
 * A cheap histogram for values that every write observes. Observations are buffered, and passed to the Prometheus
 * histogram when the buffer is full or the metric is scraped.
 */
import { Histogram, type Registry } from '@flotilla/base/prom-client';

/** The number of observations that are buffered. */
const batch = 256;

export interface GatheredHistogramOptions {
  readonly name: string;
  readonly help: string;
  readonly buckets: number[];
  readonly registers: Registry[];
}

export class GatheredHistogram {
  readonly #kept = new Float64Array(batch);
  readonly #histogram: Histogram;
  #count = 0;

  constructor(options: GatheredHistogramOptions) {
    this.#histogram = new Histogram({ ...options, collect: () => this.#report() });
  }

  observe(value: number): void {
    this.#kept[this.#count++] = value;
    if (this.#count === batch) this.#report();
  }

  #report(): void {
    for (const value of this.#kept.subarray(0, this.#count)) this.#histogram.observe(value);
    this.#count = 0;
  }
}
