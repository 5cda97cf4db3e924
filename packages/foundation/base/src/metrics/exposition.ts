/** Formats metrics in the Prometheus text exposition format, version 0.0.4. */

export type Labels = Readonly<Record<string, string>>;

export interface Sample {
  /** A suffix for the metric's name, such as `_bucket`. */
  readonly suffix?: string;
  readonly labels?: Labels;
  readonly value: number;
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

export function formatExposition(metrics: readonly Metric[]): string {
  return metrics
    .map(({ name, help, type, samples }) => {
      const lines = samples.map((sample) => lineOf(name, sample));
      return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`;
    })
    .join('');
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

function lineOf(name: string, { suffix = '', labels = {}, value, atMs }: Sample): string {
  const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
  const series = pairs.length === 0 ? name + suffix : `${name}${suffix}{${pairs.join(',')}}`;
  return `${series} ${value === Infinity ? '+Inf' : value}${atMs === undefined ? '' : ` ${atMs}`}\n`;
}

function escaped(value: string): string {
  return value.replace(/[\\"\n]/gu, (character) => (character === '\n' ? '\\n' : `\\${character}`));
}
