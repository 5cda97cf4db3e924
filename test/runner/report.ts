/**
 * Formats the test runner's output: one line for each file, the output of failed files, and a summary that ends with
 * `N passed, N failed`.
 */
import { describeSkips } from './check-skips.ts';
import type { Outcome } from './run-file.ts';

export interface FileResult extends Outcome {
  readonly file: string;
}

const slowestShown = 15;
const failedFilesShown = 20;

const timesOf = ({ wallSeconds, cpuSeconds }: Outcome): string =>
  `${wallSeconds.toFixed(1)} s, ${cpuSeconds.toFixed(1)} s CPU`;
const lines = (texts: readonly string[]): string => texts.map((text) => `${text}\n`).join('');
const section = (title: string, rows: readonly string[]): string =>
  rows.length === 0 ? '' : lines([`${title}:`, ...rows.map((row) => `  ${row.slice(0, 300)}`)]);

/**
 * Returns the output to show for a file: its TAP without the passed assertions if it failed, followed by its stderr in
 * any case.
 */
export function formatFileOutput({ failures, stdout, stderr }: FileResult): string {
  return (failures.length === 0 ? '' : stdout.replaceAll(/^ *ok \d+\b.*\n/gm, '')) + stderr;
}

export function resultLine(result: FileResult, progress: string): string {
  const { file, failures } = result;
  const line = `${failures.length === 0 ? 'ok' : 'not ok'} ${progress} - ${file} # ${timesOf(result)}`;
  return lines([line, ...failures.slice(0, 10).map((failure) => `  ${failure}`)]);
}

/**
 * Returns a failed file's row in the summary. It has the first failure, and the first error from stderr, because a
 * crash does not appear in the TAP.
 */
function failureRow({ file, failures, stderr }: FileResult): string {
  const more = failures.length > 1 ? ` (and ${failures.length - 1} more)` : '';
  const error = /^\w*Error\b.*/m.exec(stderr)?.[0];
  return `${file}: ${failures[0]}${more}${error === undefined ? '' : `; ${error}`}`;
}

export function summary(
  results: readonly FileResult[],
  { wallSeconds, settings }: { readonly wallSeconds: number; readonly settings: string },
): string {
  const sum = (count: (result: FileResult) => number): number => results.reduce((sum, one) => sum + count(one), 0);
  const slowest = results.length > slowestShown ? results.toSorted((a, b) => b.wallSeconds - a.wallSeconds) : [];
  const skips = results.flatMap(({ file, skips }) => describeSkips(skips).map((line) => `${file}: ${line}`));
  const failed = results.filter(({ failures }) => failures.length > 0);
  const cpuSeconds = sum((result) => result.cpuSeconds);
  return [
    section(
      'slowest files',
      slowest.slice(0, slowestShown).map((result) => `${result.file}: ${timesOf(result)}`),
    ),
    section('skipped', [...new Set(skips)].toSorted()),
    section(`failed files (${failed.length})`, failed.slice(0, failedFilesShown).map(failureRow)),
    lines([
      `${results.length} files in ${wallSeconds.toFixed(0)} s, ${cpuSeconds.toFixed(0)} s CPU, with ${settings}`,
      `${sum(({ passed }) => passed)} passed, ${sum(({ failures }) => failures.length)} failed`,
    ]),
  ].join('');
}
