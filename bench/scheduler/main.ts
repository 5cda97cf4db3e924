/**
 * The entry point of `make bench NAME=scheduler [ROWS="SchedulingBasic TopologySpreading"] [SCALE=0.1]`. It measures pods
 * scheduled per second and compares the results with the thresholds of scheduler_perf. A workload passes if it reaches
 * its threshold and meets its goals for scheduling algorithm latency and for memory. The program exits with 1 if any
 * workload fails. Each workload that ran replaces its entry in `bench/results/scheduler.json`.
 *
 * `SCALE` reduces all object counts, for a quick trial run. Such results are not meaningful, so they are neither
 * checked against the goals nor saved.
 */
import { errorMessageOf } from '@flotilla/base';
import { endWithScopes, withScope } from '#support/scope.js';
import { type Machine, describeMachine } from '../report.ts';
import { openResultsFile } from '../results-file.ts';
import { type Measured, measure, resized } from './run.ts';
import { type Workload, workloads } from './workloads.ts';

const resultsFile = openResultsFile<object>('scheduler.json');
const scale = Number(process.env['SCALE'] ?? 1);
const wanted = process.argv.slice(2);

interface Result {
  /** The measurements of the workload. Undefined if its run failed with an error. */
  readonly measured: Measured | undefined;
  /** The missed goals, or the error that ended the run. Empty if the workload passed. */
  readonly failures: readonly string[];
}

function missedGoals(workload: Workload, measured: Measured): readonly string[] {
  const { threshold = 0, decisionGoalMicros = Infinity, peakGoalMiB = Infinity } = workload;
  return [
    ...(measured.bound === workload.measured.count ? [] : [`only ${measured.bound} pods were bound in time`]),
    ...(measured.scheduled >= threshold ? [] : [`goal ${threshold} pods/s`]),
    ...(measured.decisionMicros < decisionGoalMicros ? [] : [`goal ${Math.round(decisionGoalMicros)} µs`]),
    ...(measured.peakMiB < peakGoalMiB ? [] : [`goal ${Math.round(peakGoalMiB)} MiB`]),
  ];
}

async function resultOf(whole: Workload): Promise<Result> {
  const workload = resized(whole, scale);
  const {
    threshold,
    measured: { count },
  } = workload;
  // The time limit is one minute plus twice the time that the workload would take at its threshold rate.
  const limitSeconds = threshold === undefined ? 600 : 60 + (2 * count) / threshold;
  const side = { name: 'Flotilla', node: process.execPath };
  try {
    const measured = await withScope((scope) => measure(scope, workload, { side, server: 'flotilla', limitSeconds }));
    return { measured, failures: scale === 1 ? missedGoals(workload, measured) : [] };
  } catch (error) {
    return { measured: undefined, failures: [errorMessageOf(error)] };
  }
}

function printRow(cells: readonly string[]): void {
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
}

const columns = [
  'workload',
  'pods/s',
  'from the first binding',
  'threshold',
  'scheduler CPU a pod',
  'API server CPU a pod',
  'decision',
  'scheduler memory',
  'whole row',
  '',
];

function cellsOf({ name, threshold }: Workload, { measured, failures }: Result, seconds: number): readonly string[] {
  const figure = (value: number | undefined, unit = ''): string =>
    value === undefined ? '–' : `${Math.round(value)}${unit}`;
  const success = scale === 1 && threshold !== undefined ? 'passes' : 'completed';
  return [
    name,
    figure(measured?.scheduled),
    figure(measured?.steady),
    figure(threshold),
    figure(measured?.cpuMicros, ' µs'),
    figure(measured?.serverCpuMicros, ' µs'),
    figure(measured?.decisionMicros, ' µs'),
    figure(measured?.peakMiB, ' MiB'),
    figure(seconds, ' s'),
    failures.length === 0 ? success : `FAILS (${failures.join('; ')})`,
  ];
}

function keep({ name, threshold, decisionGoalMicros }: Workload, result: Result, machine: Machine): void {
  resultsFile.save(name, { date: new Date().toISOString(), machine, threshold, decisionGoalMicros, ...result });
}

/**
 * Runs the selected workloads and prints a table of results.
 * @returns the exit code of the process
 */
async function main(): Promise<number> {
  const names = workloads.map(({ name }) => name);
  const problems = wanted.filter((name) => !names.includes(name)).map((name) => `there is no row ${name}`);
  if (!(scale > 0 && scale <= 1)) problems.push('SCALE must be above 0 and at most 1');
  if (problems.length > 0) {
    process.stderr.write(`${problems.join('; ')}. The rows are:\n${names.join('\n')}\n`);
    return 2;
  }
  const rows = workloads.filter(({ name }) => wanted.length === 0 || wanted.includes(name));
  const machine = describeMachine();
  process.stdout.write(`load ${machine.loadBefore.toFixed(1)}; ${rows.length} workloads\n\n`);
  printRow(columns);
  printRow(columns.map(() => '---'));
  let failed = false;
  for (const workload of rows) {
    const startMs = performance.now();
    const result = await resultOf(workload);
    printRow(cellsOf(workload, result, (performance.now() - startMs) / 1000));
    if (scale === 1) keep(workload, result, machine);
    failed ||= result.failures.length > 0;
  }
  return failed ? 1 : 0;
}

endWithScopes((line) => process.stderr.write(`${line}\n`));
process.exitCode = await main();
