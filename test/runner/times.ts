/**
 * How long test files usually take. The committed tables `times/SIZE.tsv` order the queue and set the time-outs. Each run appends what it
 * measures to `dist-test/times-SIZE.tsv`, and `make test-times` copies that into the tables. A missing or stale row is harmless.
 */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isLong, root } from './suites.ts';

export interface Times {
  readonly wallSeconds: number;
  /** Includes the child processes that the test waited for. */
  readonly cpuSeconds: number;
}

export interface UsualTimes extends Times {
  /** The time-out on a machine as fast as the one that made the table. */
  readonly timeoutSeconds: number;
  /** False for a file that is not in the table. */
  readonly isMeasured: boolean;
}

const timeoutFactor = 4;
/** A time-out only ends a file that hangs. Beside three other files, one that usually takes 20 s has needed more than 90 s. */
const minTimeoutSeconds = 300;

const tablePath = (size: string): string => join(root, `test/runner/times/${size}.tsv`);
const measuredPath = (size: string): string => join(root, `dist-test/times-${size}.tsv`);
const header = '# file\twall seconds\tCPU seconds (written by make test-times)\n';

const rowOf = (file: string, { wallSeconds, cpuSeconds }: Times): string =>
  `${file}\t${wallSeconds.toFixed(1)}\t${cpuSeconds.toFixed(1)}\n`;

/** The last row for a file wins. */
function readRows(path: string): ReadonlyMap<string, Times> {
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return new Map(
    [...text.matchAll(/^(\S+)\t([\d.]+)\t([\d.]+)$/gm)].map(([, file = '', wall, cpu]) => [
      file,
      { wallSeconds: Number(wall), cpuSeconds: Number(cpu) },
    ]),
  );
}

export const readTable = (size: string): ReadonlyMap<string, Times> => readRows(tablePath(size));

export function appendMeasured(size: string, file: string, times: Times): void {
  appendFileSync(measuredPath(size), rowOf(file, times));
}

/** Rewrites the table of `size` with the latest measurements, and drops the rows of all but `files`. */
export function refreshTable(size: string, files: readonly string[]): void {
  const rows = new Map([...readTable(size), ...readRows(measuredPath(size))]);
  const lines = files.flatMap((file) => {
    const times = rows.get(file);
    return times ? [rowOf(file, times)] : [];
  });
  writeFileSync(tablePath(size), header + lines.join(''));
}

/** A file without a row is taken to keep a core busy, for a time guessed from its path, and gets a generous time-out. */
export function usualTimes(file: string, table: ReadonlyMap<string, Times>, size: string): UsualTimes {
  const times = table.get(file);
  if (times) {
    const timeoutSeconds = Math.max(minTimeoutSeconds, timeoutFactor * times.wallSeconds);
    return { ...times, timeoutSeconds, isMeasured: true };
  }
  const seconds = isLong(file) ? 60 : file.startsWith('test/') ? 20 : 5;
  const timeoutMinutes = (isLong(file) ? 10 : 5) * (size === 'full' ? 12 : 1);
  return { wallSeconds: seconds, cpuSeconds: seconds, timeoutSeconds: timeoutMinutes * 60, isMeasured: false };
}

/** Tracks how much slower than usual files run now, so that time-outs stretch on a slow or busy machine. */
export class Slowdown {
  // Both start above 0, so that one short file proves little.
  #usualSeconds = 10;
  #actualSeconds = 10;

  /** Takes the time of a file that passed. Earlier files count less and less. */
  observe(usual: UsualTimes, actual: Times): void {
    if (!usual.isMeasured) return;
    this.#usualSeconds = 0.9 * this.#usualSeconds + usual.wallSeconds;
    this.#actualSeconds = 0.9 * this.#actualSeconds + actual.wallSeconds;
  }

  /** At least 1. */
  get factor(): number {
    return Math.max(1, this.#actualSeconds / this.#usualSeconds);
  }
}
