/** Formats metrics in the Prometheus text exposition format, version 0.0.4. */

export type Labels = Readonly<Record<string, string>>;

/** The resolution of native histograms: each doubling of the value has 2³ buckets, so a bucket is 9 % wide. */
export const sparseSchema = 3;
/** Values up to this one count as zero in a native histogram. */
export const sparseZeroThreshold = 2 ** -128;

/** The buckets of a native histogram. Bucket `i` ends at `2 ** (i / 2 ** sparseSchema)`. */
export interface SparseBuckets {
  zeroCount: number;
  readonly counts: Map<number, number>;
}

export interface Sample {
  /** A suffix for the metric's name, such as `_bucket`. */
  readonly suffix?: string;
  readonly labels?: Labels;
  /** For a bucket of a histogram, the value of the label `le`, which is not part of `labels`. */
  readonly bound?: string;
  readonly value: number;
  /** For the `_count` of a histogram, its native buckets. The text format has no place for them. */
  readonly sparse?: SparseBuckets | undefined;
  /** The sample's timestamp, in milliseconds since the epoch. Default: the time of the scrape. */
  readonly atMs?: number;
}

export interface Metric {
  readonly name: string;
  readonly help: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly samples: readonly Sample[];
}

export const expositionType = 'text/plain; version=0.0.4; charset=utf-8';

/**
 * Builds a gauge metric.
 * @param samples the samples, or a number for a single sample without labels
 */
export function buildGauge(name: string, help: string, samples: number | readonly Sample[]): Metric {
  return { name, help, type: 'gauge', samples: typeof samples === 'number' ? [{ value: samples }] : samples };
}

export function buildCounter(name: string, help: string, samples: number | readonly Sample[]): Metric {
  return { ...buildGauge(name, help, samples), type: 'counter' };
}

/**
 * Returns the text of the metrics.
 * @param options.isBoundFirst if true, a bucket's `le` label is written before the other labels instead of after them
 */
export function formatExposition(metrics: readonly Metric[], { isBoundFirst = false } = {}): string {
  return metrics.map((metric) => formatMetric(metric, isBoundFirst)).join('');
}

function formatMetric({ name, help, type, samples }: Metric, isBoundFirst: boolean): string {
  let text = `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
  // Reuse the label text of the previous sample if it has the same `labels` object, as all samples of a histogram
  // series do. Formatting the labels again for each sample would take most of a scrape's time.
  let last: { readonly labels: Labels | undefined; readonly text: string } = { labels: undefined, text: '' };
  for (const { suffix = '', labels, bound, value, atMs } of samples) {
    if (labels !== last.labels) last = { labels, text: formatLabels(labels) };
    const pairs = bound === undefined ? last.text : withBound(last.text, bound, isBoundFirst);
    const series = pairs === '' ? name + suffix : `${name}${suffix}{${pairs}}`;
    text += `${series} ${value === Infinity ? '+Inf' : value}${atMs === undefined ? '' : ` ${atMs}`}\n`;
  }
  return text;
}

/**
 * Formats a histogram bucket's upper bound exactly as Go does. The format matters because Prometheus before version 3
 * compares labels such as `le="1e+06"` as strings.
 */
export function boundText(bound: number): string {
  if (bound === Infinity) return '+Inf';
  if (bound === 0 || (bound >= 1e-4 && bound < 1e6)) return String(bound);
  return bound.toExponential().replace(/(?<=e[+-])\d$/u, '0$&');
}

function formatLabels(labels: Labels = {}): string {
  return Object.entries(labels)
    .map(([label, value]) => `${label}="${escaped(value)}"`)
    .join(',');
}

function withBound(pairs: string, bound: string, isFirst: boolean): string {
  if (pairs === '') return `le="${bound}"`;
  return isFirst ? `le="${bound}",${pairs}` : `${pairs},le="${bound}"`;
}

function escaped(value: string): string {
  return value.replace(/[\\"\n]/gu, (character) => (character === '\n' ? '\\n' : `\\${character}`));
}
