/**
 * Starts tap's test files in parallel, and adds up their results. Usage:
 *
 *     node dist-test/run.js SUITE     a suite of `runner/suites.ts`, narrowed by ONLY
 *     node dist-test/run.js FILE…
 *
 * The whole suite `full` is recorded in a journal, and resumes where it stopped (`runner/long-run.ts`). A run that is
 * interrupted, or has files left when its `BUDGET` is spent, exits with 3. `TAP_TIMEOUT` replaces the timeout of each
 * process, in seconds; 0 means none. `RECORD_CPU=1` updates the record of `runner/cpu-time.ts`.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { checkSkips } from './support/runner/check-skips.ts';
import { commandFor } from './support/runner/command.ts';
import { recordSeconds } from './support/runner/cpu-time.ts';
import { type Job, groupIntoJobs, splitIntoParts } from './support/runner/jobs.ts';
import { openJournal } from './support/runner/journal.ts';
import { describeRun, longestAttempt, parseBudget, replay, resultsFor } from './support/runner/long-run.ts';
import { runQueue } from './support/runner/queue.ts';
import { type JobResult, formatFailure, formatFolder, formatSummary } from './support/runner/report.ts';
import { runDirectory, runVariable } from './support/runner/run-directory.ts';
import { runFile } from './support/runner/run-file.ts';
import { allTestFiles, folderOf, isUnitTest, root, selectFiles, sizeAndSeed, suites } from './support/runner/suites.ts';
import { testEnvironment, useUsualDefaults, withStateHome } from './support/runner/test-environment.ts';
import { toolsNeededBy } from './support/programs.ts';

const { BUDGET, CI, ONLY: only, RECORD_CPU, RESUME, TAP_TIMEOUT } = process.env;
const words = process.argv.slice(2);
const suite = suites.find((suite) => suite === words[0]);
const fullJobs = suite === 'full' ? allTestFiles().flatMap(splitIntoParts) : [];
const names = fullJobs.map(({ name }) => name);

function refuse(error: unknown): never {
  console.error(errorMessageOf(error));
  process.exit(2);
}

function orRefuse<T>(step: () => T): T {
  try {
    return step();
  } catch (error) {
    return refuse(error);
  }
}

function chooseJobs(): readonly Job[] {
  if (words.length === 0) throw new Error(`usage: run.js ${suites.join('|')}, or run.js FILE…`);
  if (suite === undefined) return groupIntoJobs(words.map((file) => relative(root, resolve(root, file))));
  if (suite !== 'full') return groupIntoJobs(selectFiles(allTestFiles(), { suite, only }));
  const chosen = selectFiles(names, { suite, only });
  return fullJobs.filter(({ name }) => chosen.includes(name));
}

function installTools(tools: readonly string[]): void {
  if (tools.length === 0) return;
  const script = join(root, 'dist-tools/programs/build.js');
  const { status } = spawnSync(process.execPath, [script, ...tools], { stdio: 'inherit' });
  if (status !== 0) refuse('a program that the tests need could not be installed; the output above says why');
}

orRefuse(useUsualDefaults);
const chosenJobs = orRefuse(chooseJobs);
const { SIZE, SEED: newSeed } = orRefuse(() => sizeAndSeed(suite, process.env));
const budgetSeconds = parseBudget(suite && BUDGET);
const journal =
  suite === 'full' && (!only || RESUME === '1')
    ? await openJournal({ root, names, seed: newSeed, variables: process.env }).catch(refuse)
    : undefined;
const recorded = journal && replay(journal.entries);
const SEED = recorded?.seed ?? newSeed;
const jobs = chosenJobs.filter(({ name }) => recorded?.results.has(name) !== true);
const files = [...new Set(jobs.flatMap((job) => job.files))];
const hasBundle = !files.every(isUnitTest);
const settings = `SIZE=${SIZE} SEED=${SEED}`;
const environment = {
  ...testEnvironment({ SIZE, SEED }),
  [runVariable]: runDirectory(),
  TEST_HAS_BUNDLE: hasBundle ? '1' : '',
};
/** The timeout only ends a process that hangs, so it is far above the time of any test on a busy machine. */
const timeoutSeconds = Number(TAP_TIMEOUT || (SIZE === 'full' ? 7200 : 1200)) || Infinity;
const interruption = new AbortController();
const { signal } = interruption;
const secondsLeft = (): number => budgetSeconds - process.uptime();
const results: JobResult[] = [];

function record(result: JobResult): void {
  const log = join(root, '.tap/test-results', `${result.name}.tap`);
  try {
    mkdirSync(dirname(log), { recursive: true });
    writeFileSync(log, result.stdout + result.stderr);
    if (signal.aborted) journal?.recordCut(result);
    else journal?.recordResult(result);
  } catch (error) {
    console.error(errorMessageOf(error));
    interruption.abort();
  }
}

async function runJob({ name, files, part }: Job): Promise<void> {
  if (signal.aborted) return;
  if (longestAttempt(journal?.entries ?? [], name) > secondsLeft()) return console.log(`${name} needs a larger BUDGET`);
  const outcome = await withStateHome({ ...environment, ...(part && { PART: part }) }, (env) =>
    runFile(commandFor(files), { env, signal, timeoutSeconds: () => timeoutSeconds }),
  );
  const isWholeSmallRun = outcome.failures.length === 0 && SIZE === 'small';
  const wrongSkips = CI === 'true' ? checkSkips(files, outcome.skips, { isWholeSmallRun }) : [];
  const result = { ...outcome, name, failures: [...outcome.failures, ...wrongSkips] };
  record(result);
  if (journal && signal.aborted) return console.log(`${name} was interrupted, and runs again when the run is resumed`);
  results.push(result);
  if (result.failures.length > 0) process.stdout.write(formatFailure(result));
  const isInFolder = (other: { readonly name: string }): boolean => folderOf(other.name) === folderOf(name);
  const ended = results.filter(isInFolder);
  if (ended.length === jobs.filter(isInFolder).length) process.stdout.write(formatFolder(folderOf(name), ended));
}

if (
  suite === 'short' &&
  hasBundle &&
  spawnSync('make', ['--silent', 'runnable'], { cwd: root, stdio: 'inherit' }).status !== 0
)
  refuse('the flotilla command could not be built');
if (recorded) console.log(`recording in .test-long/, which has ${recorded.results.size} results already`);
console.log(`running ${files.length} test files on Node ${process.versions.node} with ${settings}`);
if (suite === 'full') installTools(toolsNeededBy(files));
for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => interruption.abort());
if (budgetSeconds < Infinity) setTimeout(() => interruption.abort(), Math.max(0, secondsLeft() * 1000)).unref();
await runQueue(jobs, availableParallelism(), runJob);

// A run with a journal may have been resumed, so its summary includes the results of earlier invocations.
const counted: readonly JobResult[] = journal
  ? resultsFor(replay(journal.entries), names).map((one) => ({ ...one, stdout: '', stderr: '' }))
  : results;
process.stdout.write(formatSummary(counted, settings));
if (journal) console.log(`\n${describeRun(journal.entries, names).join('\n')}`);
journal?.close();
if (RECORD_CPU === '1') recordSeconds(results);
const hasFailed = counted.some(({ failures }) => failures.length > 0);
process.exitCode = hasFailed ? 1 : results.length < jobs.length || signal.aborted ? 3 : 0;
