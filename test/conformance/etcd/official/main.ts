/** The part of `make conformance` that runs etcd's tests. docs/internals/conformance.md describes its variables. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { mayIsolate } from '../../../support/runner/command.ts';
import { endWithScopes } from '../../../support/scope.ts';
import { type TestResult, formatResults } from '../../kubernetes/official/results.ts';
import { runCommonTests } from './common.ts';
import { runHistories, runPlantedBugs } from './robustness.ts';

function refuse(message: string): never {
  console.error(`make conformance: ${message}`);
  process.exit(2);
}

function readNumber(variable: string, fallback: number): number {
  const value = Number(process.env[variable] || fallback);
  return Number.isInteger(value) && value >= 1 ? value : refuse(`${variable} must be a positive whole number`);
}

function printTest(test: string, results: readonly TestResult[]): void {
  console.log(`${results.some(({ state }) => state === 'failed') ? 'failed' : 'ok'}: ${test}`);
}

function printHistory({ state, name, message }: TestResult): void {
  console.log(`${state === 'failed' ? 'failed' : 'ok'}: ${name}: ${message}`);
}

function conclude(title: string, results: readonly TestResult[]): void {
  process.stdout.write(`\n${title}:\n${formatResults(results)}\n`);
  if (results.length === 0) refuse('no test was selected');
  if (results.some(({ state }) => state === 'failed')) process.exitCode = 1;
}

const suites = ['etcd', 'etcd-common', 'etcd-robustness'];
const { SUITE, FOCUS, OUT } = process.env;
const suite = SUITE || 'etcd';
if (!suites.includes(suite)) refuse(`SUITE must be one of ${suites.join(', ')} for etcd's tests`);
if (suite !== 'etcd-robustness' && !mayIsolate()) refuse("etcd's common tests need root, for their namespaces");
const [processes, histories, seed] = [readNumber('PROCS', 1), readNumber('HISTORIES', 100), readNumber('SEED', 1)];

const directory = OUT ? resolve(OUT) : mkdtempSync(join(tmpdir(), 'flotilla-conformance-'));
console.log(`the output of etcd's tests goes to ${directory}`);
endWithScopes(console.error);
if (suite !== 'etcd-robustness') {
  conclude(
    'tests/common',
    await runCommonTests({ focus: FOCUS || undefined, processes, directory, onResults: printTest }),
  );
}
if (suite !== 'etcd-common') {
  const options = { histories, seed, processes, directory, onResult: printHistory };
  conclude('planted bugs', await runPlantedBugs(options));
  conclude('tests/robustness', await runHistories(options));
}
