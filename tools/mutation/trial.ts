/**
 * Runs the tests against the mutants that `main.ts` has inserted into this copy of the repository. Usage:
 * `trial.js CONTROL-DIRECTORY`.
 *
 * Each test file first runs without any active mutant, to record which mutants it reaches. Then each mutant is switched
 * on alone, and the files that reach it run, fastest first, until one fails or hangs.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Outcome, runFile } from '#support/runner/run-file.js';
import { commandFor } from '#support/runner/command.js';
import { testEnvironment, withStateHome } from '#support/runner/test-environment.js';

/** The contents of `plan.json` in the control directory. */
export interface Plan {
  readonly testFiles: readonly string[];
  readonly mutants: readonly { readonly id: string; readonly description: string }[];
}

interface CleanRun {
  readonly file: string;
  readonly seconds: number;
  readonly reached: ReadonlySet<string>;
}

const controlFile = (name: string): string => join(process.argv[2] ?? '', name);
const { testFiles, mutants } = JSON.parse(readFileSync(controlFile('plan.json'), 'utf8')) as Plan;
const environment = testEnvironment({ SIZE: 'small', SEED: '1' });

async function runTests(file: string, { active = '', timeoutSeconds = 600 } = {}): Promise<Outcome> {
  writeFileSync(controlFile('active'), active);
  writeFileSync(controlFile('reached'), '');
  // Stop at the first failure. One is enough to kill a mutant, and the remaining tests of a broken file often hang
  // until they time out.
  const bailing = { ...environment, TAP_BAIL: '1' };
  return withStateHome(bailing, (env) => runFile(commandFor([file]), { env, timeoutSeconds: () => timeoutSeconds }));
}

/**
 * Runs each test file with no active mutant, and returns the runs sorted by duration. A file that fails even then is
 * left out, because it would appear to kill every mutant.
 */
async function runWithoutMutant(): Promise<readonly CleanRun[]> {
  const runs: CleanRun[] = [];
  for (const file of testFiles) {
    const { failures, wallSeconds } = await runTests(file);
    const reached = new Set(readFileSync(controlFile('reached'), 'utf8').split('\n'));
    if (failures.length === 0) runs.push({ file, seconds: wallSeconds, reached });
    else console.log(`left out, because it fails here without a mutant: ${file}: ${failures[0]}`);
  }
  return runs.toSorted((a, b) => a.seconds - b.seconds);
}

/** Returns the first failure of a file with a mutant. A time-out counts only if the machine has not slowed down. */
async function findFailure(file: string, active: string, cleanSeconds: number): Promise<string | undefined> {
  const timeoutSeconds = 10 + 4 * cleanSeconds;
  const { failures, wallSeconds } = await runTests(file, { active, timeoutSeconds });
  if (wallSeconds < timeoutSeconds) return failures[0];
  const clean = await runTests(file);
  return clean.wallSeconds > timeoutSeconds / 2 ? findFailure(file, active, clean.wallSeconds) : failures[0];
}

/**
 * Runs the test files of `runs` with the mutant `active` switched on. Returns the first file that fails together with
 * its failure, or undefined if the mutant survives.
 */
async function findKiller(active: string, runs: readonly CleanRun[]): Promise<string | undefined> {
  for (const { file, seconds } of runs) {
    const failure = await findFailure(file, active, seconds);
    if (failure !== undefined) return `${file}: ${failure}`;
  }
  return undefined;
}

const cleanRuns = await runWithoutMutant();
let killed = 0;
for (const { id, description } of mutants) {
  const reaching = cleanRuns.filter(({ reached }) => reached.has(id));
  const killer = await findKiller(id, reaching);
  if (killer === undefined) console.log(`${reaching.length > 0 ? 'SURVIVED   ' : 'NOT REACHED'} ${description}`);
  else console.log(`killed      ${description}\n              by ${killer.slice(0, 160)}`);
  if (killer !== undefined) killed++;
}
console.log(`${killed} of ${mutants.length} mutants killed (${Math.floor((100 * killed) / mutants.length)} %)`);
