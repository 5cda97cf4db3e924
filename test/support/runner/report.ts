/** Formats the runner's output: a line for each folder, the output of failed jobs, and `N passed, N failed`. */
import type { Outcome } from './run-file.ts';

export interface JobResult extends Outcome {
  readonly name: string;
}

const lines = (texts: readonly string[]): string => texts.map((text) => `${text}\n`).join('');
const hasFailed = ({ failures }: JobResult): boolean => failures.length > 0;
const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);
const passedOf = (results: readonly JobResult[]): number => sum(results.map(({ passed }) => passed));

/** Returns `, 12 s of CPU`, or nothing on a system that does not report CPU time. */
function formatCpu(results: readonly JobResult[]): string {
  const seconds = sum(results.map(({ cpuSeconds }) => cpuSeconds));
  return seconds > 0 ? `, ${seconds.toFixed(0)} s of CPU` : '';
}

/** Returns the output of a failed job: its failed assertions with their diagnostics, and its stderr. */
export function formatFailure({ name, failures, stdout, stderr }: JobResult): string {
  const diagnostics = stdout.replaceAll(/^ *(ok \d+\b.*|# Subtest.*|1\.\.\d+.*|)\n/gm, '');
  return lines([`FAILED ${name}`, ...failures.slice(0, 10).map((failure) => `  ${failure}`)]) + diagnostics + stderr;
}

/** Returns the line of a package or a folder of `test/` whose jobs have all ended. */
export function formatFolder(folder: string, results: readonly JobResult[]): string {
  const seconds = sum(results.map(({ wallSeconds }) => wallSeconds));
  const verdict = results.some(hasFailed) ? 'not ok' : 'ok';
  return `${verdict.padEnd(7)}${folder.padEnd(38)} ${String(passedOf(results)).padStart(6)} passed in ${seconds.toFixed(0)} s${formatCpu(results)}\n`;
}

/** Returns a failed job's first failure, and its first error from stderr, because a crash does not appear in TAP. */
function failureRow({ name, failures, stderr }: JobResult): string {
  const more = failures.length > 1 ? ` (and ${failures.length - 1} more)` : '';
  const error = /^\w*Error\b.*/m.exec(stderr)?.[0];
  return `failed: ${name}: ${failures[0]}${more}${error === undefined ? '' : `; ${error}`}`.slice(0, 400);
}

export function formatSummary(results: readonly JobResult[], settings: string): string {
  const reasons = results.flatMap(({ skips }) => skips.map(({ reason }) => reason || 'no reason'));
  const skipRow = (reason: string): string => `skipped ${reasons.filter((one) => one === reason).length}: ${reason}`;
  const costliest = results
    .filter(({ cpuSeconds }) => cpuSeconds >= 20)
    .toSorted((a, b) => b.cpuSeconds - a.cpuSeconds);
  return lines([
    ...costliest.slice(0, 10).map((result) => `costly: ${result.name}${formatCpu([result])}`),
    ...[...new Set(reasons)].toSorted().map(skipRow),
    ...results.filter(hasFailed).map(failureRow),
    `${process.uptime().toFixed(0)} s${formatCpu(results)}, with ${settings}; the complete output is in .tap/test-results/`,
    `${passedOf(results)} passed, ${sum(results.map(({ failures }) => failures.length))} failed`,
  ]);
}
