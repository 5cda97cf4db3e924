/** Measures the CPU time of jobs, and keeps the record by which the runner starts the longest jobs first. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './suites.ts';

const ticksPerSecond = 100;
let countedSeconds = 0;

/**
 * Returns the CPU time of the child processes that have exited since the last call, including the descendants that they
 * waited for. That leaves out the daemons that end with their test host. Only Linux reports it, so the result is 0
 * elsewhere.
 */
export function takeChildCpuSeconds(): number {
  if (process.platform !== 'linux') return 0;
  const [user, system] = readFileSync('/proc/self/stat', 'latin1').replace(/.*\) /, '').split(' ').slice(13, 15);
  const before = countedSeconds;
  countedSeconds = (Number(user) + Number(system)) / ticksPerSecond;
  return countedSeconds - before;
}

const recordPath = join(root, 'test/support/runner/cpu-seconds.json');
/** The order of shorter jobs does not matter. */
const minRecordedSeconds = 10;

/** The CPU time of the longest jobs at the small size, by their names. */
export const recordedSeconds = JSON.parse(readFileSync(recordPath, 'utf8')) as Readonly<Record<string, number>>;

/** Replaces the recorded times of the jobs in `results`. */
export function recordSeconds(results: readonly { readonly name: string; readonly cpuSeconds: number }[]): void {
  const measured = Object.fromEntries(results.map(({ name, cpuSeconds }) => [name, Math.round(cpuSeconds)]));
  const longest = Object.entries({ ...recordedSeconds, ...measured })
    .filter(([, seconds]) => seconds >= minRecordedSeconds)
    .toSorted(([, a], [, b]) => b - a);
  writeFileSync(recordPath, `${JSON.stringify(Object.fromEntries(longest), undefined, 2)}\n`);
}
