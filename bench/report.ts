/** Summarizes the measurements, formats them as a table, and describes the machine on which they were made. */
import { spawnSync } from 'node:child_process';
import os from 'node:os';
import type { Row } from './benchmark.ts';
import { type Summary, pairwiseRatios, summarizeSamples } from './statistics.ts';

export interface Measured {
  readonly benchmark: string;
  readonly rows: readonly Row[];
}

/** The machine and the code on which results were measured. Every file in `results/` has this record. */
export interface Machine {
  /** The commit that is checked out, with `-dirty` if files other than results and documents differ from it. Undefined without git. */
  readonly commit: string | undefined;
  readonly cpu: string;
  readonly cores: number;
  readonly memoryGiB: number;
  readonly kernel: string;
  readonly node: string;
  /** The version of the etcd binary used for comparison. Undefined if etcd is not installed. */
  readonly etcd: string | undefined;
  readonly date: string;
  /** The one-minute load average before the first benchmark started. */
  readonly loadBefore: number;
}

function describeCommit(): string | undefined {
  const git = (...args: string[]) => spawnSync('git', args, { cwd: new URL('.', import.meta.url), encoding: 'utf8' });
  const head = git('rev-parse', 'HEAD');
  if (head.status !== 0) return undefined;
  const changes = git('status', '--porcelain', '--', ':/', ':(top,exclude)bench/results', ':(top,exclude)*.md').stdout;
  return head.stdout.trim() + (changes === '' ? '' : '-dirty');
}

/**
 * Returns a description of this machine's hardware, software versions and current load.
 * @param peer the etcd binary whose version is recorded
 */
export function describeMachine(peer = 'etcd'): Machine {
  const { stdout } = spawnSync(peer, ['--version'], { encoding: 'utf8' });
  return {
    commit: describeCommit(),
    cpu: os.cpus()[0]?.model ?? 'unknown',
    cores: os.cpus().length,
    memoryGiB: Math.round((os.totalmem() / 2 ** 30) * 10) / 10,
    kernel: os.release(),
    node: process.version,
    etcd: /^etcd Version: (\S+)$/m.exec(stdout ?? '')?.[1],
    date: new Date().toISOString(),
    loadBefore: os.loadavg()[0] ?? 0,
  };
}

export interface ReportedRow extends Row, Summary {
  /**
   * Summary statistics of Flotilla's sample divided by the compared system's sample in each round. Set only on
   * Flotilla's rows, and only if the compared system has a row of the same name.
   */
  readonly ratio?: Summary;
}

/** Adds summary statistics and ratios to the rows, and orders them so that rows with the same name are adjacent. */
export function reportedRows(rows: readonly Row[]): readonly ReportedRow[] {
  const names = [...new Set(rows.map(({ name }) => name))];
  const grouped = names.flatMap((wanted) => rows.filter(({ name }) => name === wanted));
  return grouped.map((row) => {
    const peer = rows.find(({ name, side }) => name === row.name && side !== row.side);
    const summary = summarizeSamples(row.samples);
    // Omit the ratio if a sample of the compared system is zero, to avoid dividing by zero.
    if (row.side !== 'flotilla' || !peer || peer.samples.includes(0)) return { ...row, ...summary };
    return { ...row, ...summary, ratio: summarizeSamples(pairwiseRatios(row.samples, peer.samples)) };
  });
}

export function table(measured: readonly Measured[]): string {
  const head = ['', 'side', 'n', 'median', 'min', 'max', 'unit', 'ratio (min to max)', 'goal'];
  const lines = measured.flatMap(({ benchmark, rows }) => [
    [benchmark],
    ...reportedRows(rows).map((row) => [`  ${row.name}`, ...cellsOf(row), verdictOf(row)]),
  ]);
  const widths = head.map((_, column) => Math.max(...[head, ...lines].map((line) => line[column]?.length ?? 0)));
  const isNumber = (column: number): boolean => column >= 2 && column <= 5;
  const aligned = [head, ...lines].map((line) =>
    line
      .map((cell, i) => (isNumber(i) ? cell.padStart(widths[i] ?? 0) : cell.padEnd(widths[i] ?? 0)))
      .join('  ')
      .trimEnd(),
  );
  const notes = measured.flatMap(({ rows }) =>
    rows.flatMap(({ name, published }) => (published === undefined ? [] : [`  ${name}: ${published}`])),
  );
  return [...aligned, ...(notes.length > 0 ? ['', 'Published, from other machines and loads:', ...notes] : [])].join(
    '\n',
  );
}

function cellsOf({ side, samples, median, min, max, unit, ratio }: ReportedRow): readonly string[] {
  const digits = { µs: 1, ms: 1, s: 2, MiB: 1, '%': 1, '% of a core': 1, '/s': 0, 'MB/s': 0, times: 0 }[unit];
  const numbers = [median, min, max].map((value) => value.toFixed(digits));
  const ratioText = ratio && `${ratio.median.toFixed(3)} (${ratio.min.toFixed(3)} to ${ratio.max.toFixed(3)})`;
  return [side, String(samples.length), ...numbers, unit, ratioText ?? ''];
}

function verdictOf({ goal, median, max, ratio, side }: ReportedRow): string {
  if (!goal || side !== 'flotilla') return '';
  const value = { median, max, ratio: ratio?.median ?? NaN }[goal.of];
  const isMet = goal.is === 'at least' ? value >= goal.bound : value <= goal.bound;
  return `${goal.of} ${goal.is} ${Number(goal.bound.toFixed(2))}: ${isMet ? 'PASS' : 'short'}`;
}
