/** Prometheus' text format, version 0.0.4. */

export type Labels = Readonly<Record<string, string>>;

export interface Sample {
  /** Appended to the metric's name, such as `_bucket`. */
  readonly suffix?: string;
  readonly labels?: Labels;
  readonly value: number;
  /** Milliseconds since the epoch. Default: the time of the scrape. */
  readonly atMs?: number;
}

export interface Metric {
  readonly name: string;
  readonly help: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly samples: readonly Sample[];
}

export const expositionType = 'text/plain; version=0.0.4; charset=utf-8';

/** @param samples a number stands for one sample without labels */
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

/** A bucket's bound as Go prints it: before version 3, Prometheus matches `le="1e+06"` as a string. */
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
