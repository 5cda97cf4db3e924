/**
 * The entry point of `make sim`, which runs simulator seeds on several threads. For a seed that fails, it prints the
 * trace and the command that replays the seed.
 */
import { availableParallelism } from 'node:os';
import { runSeeds, seedsFrom } from './farm/farm.ts';
import type { RunReport } from './plan/run-report.ts';
import { runSeed } from './run/run-seed.ts';
import { Marks, carelessMarkNames, markNames } from './environment/marks.ts';

const seeds = Number(process.env['SEEDS'] ?? 100);
const from = Number(process.env['FROM'] ?? 1);
const operator = process.env['OPERATOR'] ?? 'careful';
if (operator !== 'careful' && operator !== 'careless') throw new Error('OPERATOR must be careful or careless');
const expectedMarks = operator === 'careless' ? carelessMarkNames : markNames;
const threads = Number(process.env['JOBS'] ?? availableParallelism());
/**
 * If at least this many seeds had enough activity to be meaningful, `make sim` fails unless together they reach every
 * coverage mark (a situation that the simulation is meant to exercise).
 */
const seedsForAllMarks = 500;

const marks = new Marks();
const totals = { counted: 0, acknowledged: 0, leaderChanges: 0, undecided: 0, failed: 0, virtualMs: 0 };
const began = process.cpuUsage();

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function tell(report: RunReport): void {
  const { seed, profile, members, acknowledged, leaderChanges, faultKinds, traceHash } = report;
  print(
    `seed ${seed}: ${profile}, ${members} members, ${acknowledged} operations, ${leaderChanges} leader changes, ${faultKinds} kinds of fault, trace ${traceHash}`,
  );
}

function add(report: RunReport): void {
  if (report.counts) totals.counted++;
  if (report.undecided) totals.undecided++;
  totals.acknowledged += report.acknowledged;
  totals.leaderChanges += report.leaderChanges;
  totals.virtualMs += report.virtualMs;
  marks.add(report.marks);
  if (report.violation === undefined) return;
  totals.failed++;
  if (seeds > 1) {
    for (const line of report.trace.slice(-60)) print(line);
    tell(report);
  }
  print(`FAILED: ${report.violation}`);
  print(`replay: make sim OPERATOR=${operator} SEEDS=1 FROM=${report.seed}`);
}

if (seeds === 1) {
  const report = await runSeed(from, { keepsTrace: true, operator });
  for (const line of report.trace) print(line);
  tell(report);
  add(report);
} else {
  await runSeeds({ seeds: seedsFrom(from, seeds), operator, threads, onReport: add });
}

const { user, system } = process.cpuUsage(began);
print('');
for (const name of expectedMarks) print(`${String(marks.count(name)).padStart(9)}  ${name}`);
if (operator === 'careless')
  print(`${marks.count('violation excused by an unseen rollback')} runs ended with the excused violation`);
print('');
print(
  `${seeds} seeds from ${from}: ${totals.failed} failed, ${totals.counted} counted, ${totals.undecided} undecided; ` +
    `${totals.acknowledged} operations, ${totals.leaderChanges} leader changes, ${(totals.virtualMs / 3.6e6).toFixed(2)} hours, ` +
    `${((user + system) / 1000 / seeds).toFixed(0)} ms of CPU per seed`,
);
const missed = totals.counted >= seedsForAllMarks ? expectedMarks.filter((name) => marks.count(name) === 0) : [];
if (missed.length > 0) print(`FAILED: never hit in ${totals.counted} seeds: ${missed.join('; ')}`);
process.exitCode = totals.failed > 0 || missed.length > 0 ? 1 : 0;
