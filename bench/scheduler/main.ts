/**
 * `make bench-scheduler [ROWS="SchedulingBasic TopologySpreading"] [SCALE=0.1]`: pods a second beside the thresholds of
 * scheduler_perf. A row passes when it reaches its threshold, and its goals for the decision alone and for memory. The program ends with 1
 * when a row fails. Each row that was run replaces its entry in `bench/results/scheduler.json`.
 *
 * `SCALE` makes every count smaller, to try the program out. Such figures say nothing: they are neither judged nor kept.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { errorMessageOf } from '@flotilla/base';
import { endWithScopes, withScope } from '#e2e/support/scope.js';
import { type Machine, describeMachine } from '../report.ts';
import { type Measured, measure, resized } from './run.ts';
import { type Workload, workloads } from './workloads.ts';

const resultsFile = new URL('../../results/scheduler.json', import.meta.url);
const scale = Number(process.env['SCALE'] ?? 1);
const wanted = process.argv.slice(2);

interface Result {
  /** Undefined for a row that did not complete. */
  readonly measured: Measured | undefined;
  /** Empty for a row that passes. */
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
  // Twice the time that the threshold allows, and a minute.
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
  const kept = existsSync(resultsFile) ? (JSON.parse(readFileSync(resultsFile, 'utf8')) as object) : {};
  const entry = { date: new Date().toISOString(), machine, threshold, decisionGoalMicros, ...result };
  writeFileSync(resultsFile, `${JSON.stringify({ ...kept, [name]: entry }, undefined, 2)}\n`);
}

/** @returns the exit code */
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
