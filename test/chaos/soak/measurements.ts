/** The quantities that the soak test measures, and the shape of its samples. */

/** Maps each quantity to its unit. */
export const units = {
  'resident memory': 'bytes',
  'live heap': 'bytes',
  descriptors: 'count',
  threads: 'count',
  processes: 'count',
  mounts: 'count',
  cgroups: 'count',
  links: 'count',
  rules: 'count',
  files: 'count',
  'store keys': 'count',
  'disk: store log': 'bytes',
  'disk: store data': 'bytes',
  'disk: snapshots': 'bytes',
  'disk: logs': 'bytes',
  'disk: shared images': 'bytes',
  'disk: other': 'bytes',
} as const;

export type Quantity = keyof typeof units;

/** Identifies one quantity of a process or of a whole machine. */
export interface Subject {
  readonly machine: string;
  /**
   * The measured process. Absent for a quantity of the whole machine. A restarted process is tracked separately,
   * because its pid differs.
   */
  readonly process?: { readonly name: string; readonly pid: number };
  readonly quantity: Quantity;
}

export interface Measurement extends Subject {
  readonly value: number;
  /** A line for each thing that was counted, to show which ones have leaked. */
  readonly items?: readonly string[] | undefined;
}

/** All measurements of one cluster between two rounds. */
export interface Sample {
  /** The minutes since the soak test began its first round. */
  readonly minute: number;
  readonly measurements: readonly Measurement[];
}

export interface Series extends Subject {
  readonly points: readonly { readonly minute: number; readonly value: number }[];
}

/** Returns a name that is unique to a subject, such as `server-a, flotilla agent (pid 80): descriptors`. */
export function describeSubject({ machine, process, quantity }: Subject): string {
  return `${machine}${process ? `, ${process.name} (pid ${process.pid})` : ''}: ${quantity}`;
}

export function formatValue(quantity: Quantity, value: number): string {
  return units[quantity] === 'bytes' ? `${(value / 2 ** 20).toFixed(2)} MiB` : `${Math.round(value)}`;
}

/** Regroups samples into one series for each subject. */
export function collectSeries(samples: readonly Sample[]): readonly Series[] {
  const series = new Map<string, Series & { points: Series['points'][number][] }>();
  for (const { minute, measurements } of samples) {
    for (const { value, items: _, ...subject } of measurements) {
      const key = describeSubject(subject);
      const one = series.get(key) ?? { ...subject, points: [] };
      one.points.push({ minute, value });
      series.set(key, one);
    }
  }
  return [...series.values()];
}
