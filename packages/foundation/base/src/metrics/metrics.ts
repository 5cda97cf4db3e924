/**
 * A metrics registry for one component. A series is created on first use, and recording a value only increments
 * numbers. All other work happens at scrape time, and there are no timers. See docs/internals/dependencies.md.
 */
import {
  type Labels,
  type Metric,
  type Sample,
  type SparseBuckets,
  boundText,
  formatExposition,
  sparseSchema,
  sparseZeroThreshold,
} from './exposition.ts';
import { formatProtobufExposition } from './protobuf-exposition.ts';

/**
 * Formatting details that the Prometheus text format does not prescribe. A component must never change its layout:
 * scrapers store label values as text, so a differently formatted bucket bound would start a new series.
 */
export interface Layout {
  /**
   * Returns the value of the label `le` for one bucket of a histogram.
   * @param bound the bucket's upper bound, which is `Infinity` for the last bucket
   */
  boundText(bound: number): string;
  /** If true, the label `le` is written before the other labels instead of after them. */
  readonly isBoundFirst: boolean;
  /** If true, a labeled counter or histogram series is exported even before it has recorded anything. */
  readonly servesUnusedSeries: boolean;
  /** The text that is written between two metrics in the scrape output. */
  readonly metricSeparator: '' | '\n';
}

/** The layout of the Prometheus Go client, which Kubernetes components use. */
const goLayout: Layout = {
  boundText,
  isBoundFirst: false,
  servesUnusedSeries: true,
  metricSeparator: '',
};

/** One series of a counter or a gauge. */
export class Tally {
  value = 0;

  add(amount = 1): void {
    this.value += amount;
  }

  /** Sets the value. Use it only for gauges, because a counter must never decrease. */
  set(value: number): void {
    this.value = value;
  }

  get isUnused(): boolean {
    return this.value === 0;
  }

  samples(labels: Labels): readonly Sample[] {
    return [{ labels, value: this.value }];
  }
}

/** One series of a histogram. */
export class Distribution {
  readonly #bounds: readonly number[];
  /**
   * The non-cumulative number of observations in each bucket. The array ends at the highest bucket used so far, so it
   * stays short for most series.
   */
  #counts: number[] = [];
  #sum = 0;
  readonly #sparse: SparseBuckets | undefined;

  constructor(bounds: readonly number[], { isNative = false } = {}) {
    this.#bounds = bounds;
    this.#sparse = isNative ? { zeroCount: 0, counts: new Map() } : undefined;
  }

  observe(value: number): void {
    let bucket = 0;
    while (value > (this.#bounds[bucket] ?? Infinity)) bucket++;
    if (bucket >= this.#counts.length)
      this.#counts = Array.from({ length: bucket + 1 }, (_, i) => this.#counts[i] ?? 0);
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#sum += value;
    if (!this.#sparse) return;
    if (value > sparseZeroThreshold) {
      const index = Math.ceil(Math.log2(value) * 2 ** sparseSchema) | 0;
      this.#sparse.counts.set(index, (this.#sparse.counts.get(index) ?? 0) + 1);
    } else this.#sparse.zeroCount++;
  }

  get isUnused(): boolean {
    return this.#counts.length === 0;
  }

  samples(labels: Labels, layout: Layout): readonly Sample[] {
    let count = 0;
    const buckets = [...this.#bounds, Infinity].map((bound, i) => {
      count += this.#counts[i] ?? 0;
      return { suffix: '_bucket', labels, bound: layout.boundText(bound), value: count };
    });
    return [
      ...buckets,
      { suffix: '_sum', labels, value: this.#sum },
      { suffix: '_count', labels, value: count, sparse: this.#sparse },
    ];
  }
}

/** A metric with all of its labeled series. `Names` is the list of its label names. */
export interface Family<Series, Names extends readonly string[]> {
  /**
   * Returns the series with these label values, given in the order of the label names. Callers on a hot path can keep
   * the result to avoid the lookup.
   */
  with(...values: { [Index in keyof Names]: string }): Series;
}

export interface MetricOptions<Names extends readonly string[]> {
  readonly name: string;
  readonly help: string;
  /** The label names. Default: none, in which case the metric has a single series that exists from the start. */
  readonly labels?: Names;
}

export interface HistogramOptions<Names extends readonly string[]> extends MetricOptions<Names> {
  /** The upper bounds of the buckets, in ascending order. */
  readonly buckets: readonly number[];
}

/** A function that is called on each scrape and returns the metrics to export. */
export type Collector = () => readonly Metric[] | Promise<readonly Metric[]>;

/**
 * The maximum number of series per metric; additional series are not exported. The limit is needed because some label
 * values are names that users choose.
 */
const seriesMax = 10_000;
const separator = '\0';

export class Metrics {
  readonly #collectors: Collector[] = [];
  /** For each metric, a function that deletes its series with the given label values. */
  readonly #deleters: ((labels: Labels) => void)[] = [];
  readonly #layout: Layout;
  readonly #isNative: boolean;

  /**
   * @param layout the output formatting. Default: the layout of the Prometheus Go client.
   * @param options.isNative whether histograms also keep native buckets, which only `protobuf` exports
   */
  constructor(layout: Layout = goLayout, { isNative = false } = {}) {
    this.#layout = layout;
    this.#isNative = isNative;
  }

  counter<const Names extends readonly string[] = []>(options: MetricOptions<Names>): Family<Tally, Names> {
    return this.#family('counter', options, () => new Tally());
  }

  gauge<const Names extends readonly string[] = []>(options: MetricOptions<Names>): Family<Tally, Names> {
    return this.#family('gauge', options, () => new Tally());
  }

  histogram<const Names extends readonly string[] = []>(options: HistogramOptions<Names>): Family<Distribution, Names> {
    return this.#family('histogram', options, () => new Distribution(options.buckets, { isNative: this.#isNative }));
  }

  collect(collector: Collector): void {
    this.#collectors.push(collector);
  }

  /** Deletes the series of all counters, gauges and histograms that have all of these labels with these values. */
  deleteSeries(labels: Labels): void {
    for (const deleteFromMetric of this.#deleters) deleteFromMetric(labels);
  }

  /** Returns all metrics in the Prometheus text format. Rejects if any collector fails. */
  async text(): Promise<string> {
    return (await this.collected())
      .map((metric) => formatExposition([metric], this.#layout))
      .join(this.#layout.metricSeparator);
  }

  /** Returns all metrics in the Prometheus protobuf format. Rejects if any collector fails. */
  async protobuf(): Promise<Buffer> {
    return formatProtobufExposition(await this.collected());
  }

  /** Returns the current samples of all metrics. Rejects if any collector fails. */
  async collected(): Promise<readonly Metric[]> {
    return (await Promise.all(this.#collectors.map(async (collect) => collect()))).flat();
  }

  #family<Series extends Tally | Distribution, Names extends readonly string[]>(
    type: Metric['type'],
    { name, help, labels }: MetricOptions<Names>,
    create: () => Series,
  ): Family<Series, Names> {
    const names: readonly string[] = labels ?? [];
    const all = new Map<string, Series>(names.length === 0 ? [['', create()]] : []);
    const labelsOf = (key: string): Labels => {
      const values = key.split(separator);
      return Object.fromEntries(names.map((label, i) => [label, values[i] ?? '']));
    };
    const servesUnused = this.#layout.servesUnusedSeries || type === 'gauge' || names.length === 0;
    this.collect(() => {
      const served = [...all].filter(([, series]) => servesUnused || !series.isUnused);
      const samples = served.flatMap(([key, series]) => series.samples(labelsOf(key), this.#layout));
      return [{ name, help, type, samples }];
    });
    this.#deleters.push((labels) => {
      const wanted = Object.entries(labels);
      if (!wanted.every(([label]) => names.includes(label))) return;
      for (const key of all.keys()) {
        const values = key.split(separator);
        if (wanted.every(([label, value]) => values[names.indexOf(label)] === value)) all.delete(key);
      }
    });
    return {
      with(...values) {
        const key = values.join(separator);
        const known = all.get(key);
        if (known) return known;
        const series = create();
        if (all.size < seriesMax) all.set(key, series);
        return series;
      },
    };
  }
}

/** The default histogram buckets of the Prometheus Go client (`DefBuckets`), in seconds. */
export const defaultBuckets: readonly number[] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

/**
 * Returns exponentially growing bucket bounds, with the same floating-point rounding as `ExponentialBuckets` in the
 * Prometheus Go client.
 */
export function exponentialBuckets(options: { start: number; factor: number; count: number }): readonly number[] {
  const bounds: number[] = [];
  for (let bound = options.start; bounds.length < options.count; bound *= options.factor) bounds.push(bound);
  return bounds;
}
