/**
 * Records how long test files usually take. The committed tables `times/SIZE.tsv` determine the order of the queue and
 * the timeouts. Each run appends its measurements to `dist-test/times-SIZE.tsv`, and `make test-times` copies those
 * into the tables. A missing or stale row does no harm.
 */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isLong, root } from './suites.ts';

export interface Times {
  readonly wallSeconds: number;
  /** The CPU time of the test file, including the child processes that it waited for. */
  readonly cpuSeconds: number;
}

export interface UsualTimes extends Times {
  /**
   * The file's timeout on a machine that is as fast as the one on which the usual durations in `times/` were measured.
   */
  readonly timeoutSeconds: number;
  /** True if the times come from the measurements in `times/`, and false if they are a guess. */
  readonly isMeasured: boolean;
}

const timeoutFactor = 4;
/**
 * The shortest timeout of a test file. It is generous, because a timeout should only stop a file that hangs. Next to
 * three other files, a file that usually takes 20 s has needed more than 90 s.
 */
const minTimeoutSeconds = 300;

const tablePath = (size: string): string => join(root, `test/runner/times/${size}.tsv`);
const measuredPath = (size: string): string => join(root, `dist-test/times-${size}.tsv`);
const header = '# file\twall seconds\tCPU seconds (written by make test-times)\n';

const rowOf = (file: string, { wallSeconds, cpuSeconds }: Times): string =>
  `${file}\t${wallSeconds.toFixed(1)}\t${cpuSeconds.toFixed(1)}\n`;

/** Reads a table of times, by file. If a file has several rows, the last one is used. */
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

/**
 * Rewrites the committed table for `size` with the latest measurements. Rows of files that are not in `files` are
 * dropped.
 */
export function refreshTable(size: string, files: readonly string[]): void {
  const rows = new Map([...readTable(size), ...readRows(measuredPath(size))]);
  const lines = files.flatMap((file) => {
    const times = rows.get(file);
    return times ? [rowOf(file, times)] : [];
  });
  writeFileSync(tablePath(size), header + lines.join(''));
}

/**
 * Returns a file's usual times and its timeout. A file that is not in the table is assumed to keep one core busy for a
 * time guessed from its path, and gets a generous timeout.
 */
export function usualTimes(file: string, table: ReadonlyMap<string, Times>, size: string): UsualTimes {
  const times = table.get(file);
  if (times) {
    const timeoutSeconds = Math.max(minTimeoutSeconds, timeoutFactor * times.wallSeconds);
    return { ...times, timeoutSeconds, isMeasured: true };
  }
  const seconds = isLong(file) ? 60 : file.startsWith('test/') ? 20 : 5;
  const timeoutMinutes = (isLong(file) ? 10 : 5) * (size === 'full' ? 6 : 1);
  return { wallSeconds: seconds, cpuSeconds: seconds, timeoutSeconds: timeoutMinutes * 60, isMeasured: false };
}

/**
 * Tracks how much slower than usual the test files are running, so that timeouts can be extended on a slow or busy
 * machine.
 */
export class Slowdown {
  // Both sums start at 10 s, so that a single short file cannot change the factor much.
  #usualSeconds = 10;
  #actualSeconds = 10;

  /** Records the duration of a file that passed. Earlier files get exponentially less weight. */
  observe(usual: UsualTimes, actual: Times): void {
    if (!usual.isMeasured) return;
    this.#usualSeconds = 0.9 * this.#usualSeconds + usual.wallSeconds;
    this.#actualSeconds = 0.9 * this.#actualSeconds + actual.wallSeconds;
  }

  /** The ratio of actual to usual durations, by which timeouts are multiplied. It is at least 1. */
  get factor(): number {
    return Math.max(1, this.#actualSeconds / this.#usualSeconds);
  }
}
