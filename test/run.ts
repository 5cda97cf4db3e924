/**
 * The test runner. Each file runs in a process of its own.
 *
 *     node dist-test/run.js short|all|full     a suite (`runner/suites.ts`), narrowed by ONLY
 *     node dist-test/run.js JOBS FILE…         these files, at most JOBS at a time
 *
 * The whole `full` suite is recorded in a journal, and resumes where it stopped (`runner/long-run.ts`). With `BUDGET`, a run that has files
 * left when its time is over exits with 3.
 *
 * `TAP_TIMEOUT` replaces every file's time-out, in seconds; 0 means none. The `tap` command is not used: it loads its coverage hooks into
 * every process that a test starts, which took more time than the tests themselves.
 */
import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { parseBudget, secondsNeeded } from './runner/budget.ts';
import { findStaleEntries, findUnlistedSkips } from './runner/check-skips.ts';
import { openJournal } from './runner/journal.ts';
import { describeRun, longestAttempt, replay, resultsFor } from './runner/long-run.ts';
import { type Unit, splitIntoParts, wholeFile } from './runner/parts.ts';
import { runQueue } from './runner/queue.ts';
import { type FileResult, formatFileOutput, resultLine, summary } from './runner/report.ts';
import { type Outcome, runFile } from './runner/run-file.ts';
import { prepareCommands } from './runner/spawn-tests.ts';
import { allTestFiles, root, selectFiles, sizeAndSeed, suites } from './runner/suites.ts';
import { testEnvironment, withStateHome } from './runner/test-environment.ts';
import { Slowdown, type UsualTimes, appendMeasured, readTable, usualTimes } from './runner/times.ts';
import { toolsNeededBy } from './tools/programs.ts';

const [first, ...named] = process.argv.slice(2);
const suite = suites.find((suite) => suite === first);
const allUnits = suite
  ? allTestFiles().flatMap(suite === 'full' ? splitIntoParts : wholeFile)
  : named.map((file) => wholeFile(relative(root, resolve(root, file))));
const allNames = allUnits.map(({ name }) => name);
const chosenNames = new Set(suite ? selectFiles(allNames, { suite, only: process.env['ONLY'] }) : allNames);
const cores = availableParallelism();
// Run at most two files per core. With more, the tests' clusters miss deadlines on a slow machine.
const maxJobs = suite ? 2 * cores : Number(first);
if (!(maxJobs >= 1) || chosenNames.size === 0) throw new Error('usage: run.js short|all|full, or run.js JOBS FILE…');

const { SIZE, SEED: newSeed } = sizeAndSeed(suite, process.env);
const budgetSeconds = parseBudget(suite && process.env['BUDGET']);
const isRecorded = suite === 'full' && (!process.env['ONLY'] || process.env['RESUME'] === '1');
const journal = isRecorded
  ? await openJournal({ root, names: allNames, seed: newSeed, variables: process.env }).catch(refuse)
  : undefined;
const recorded = journal && replay(journal.entries);
const SEED = recorded?.seed ?? newSeed;
const units = allUnits.filter(({ name }) => chosenNames.has(name) && recorded?.results.has(name) !== true);
const settings = `SIZE=${SIZE} SEED=${SEED}`;
const environment = testEnvironment({ SIZE, SEED });
const slowdown = new Slowdown();
const interruption = new AbortController();
const results: FileResult[] = [];

function refuse(error: unknown): never {
  console.error(`make test-long: ${errorMessageOf(error)}`);
  process.exit(2);
}

function installTools(names: readonly string[]): void {
  const { status } = spawnSync(process.execPath, [join(root, 'dist-test/tools/build.js'), ...names], {
    stdio: 'inherit',
  });
  if (status !== 0) refuse('a program that the tests need could not be installed; the output above says why');
}

function timeoutSeconds(usual: UsualTimes): number {
  const given = process.env['TAP_TIMEOUT'];
  return given ? Number(given) || Infinity : usual.timeoutSeconds * slowdown.factor;
}

/**
 * Returns a file's result. If `CI=true`, it adds a failure for each difference between the tests that the file skipped
 * and those that `allowed-skips.ts` lists for it.
 */
function withCheckedSkips({ name, file }: Unit, outcome: Outcome): FileResult {
  if (process.env['CI'] !== 'true') return { ...outcome, file: name };
  const { failures, skips } = outcome;
  const stale = failures.length === 0 && SIZE === 'small' ? findStaleEntries(file, skips) : [];
  return { ...outcome, file: name, failures: [...failures, ...findUnlistedSkips(file, skips), ...stale] };
}

if (recorded) console.log(`recording in .test-long/, which has ${recorded.results.size} results already`);
console.log(`running ${units.length} files with ${settings}`);
const pendingFiles = [...new Set(units.map(({ file }) => file))];
const tools = suite === 'full' ? toolsNeededBy(pendingFiles) : [];
if (tools.length > 0) installTools(tools);

const startMs = performance.now();
const commandOf = await prepareCommands(pendingFiles);
const [table, smallTable] = [readTable(SIZE), readTable('small')];
const jobs = units.map((unit) => ({ ...unit, usual: usualTimes(unit.name, table, SIZE) }));
const echo = units.length === 1;
const { signal } = interruption;
for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => interruption.abort());
/** Returns the seconds that remain of the run's time limit (`BUDGET`), which counts from the start of this process. */
const secondsLeft = (): number => budgetSeconds - performance.now() / 1000;
if (budgetSeconds < Infinity) setTimeout(() => interruption.abort(), Math.max(0, secondsLeft() * 1000)).unref();
/** The test files that did not fit into the run's time limit (`BUDGET`), with the seconds that each needs. */
const postponed = new Map<string, number>();

function fitsBudget({ name, file }: Unit): boolean {
  const earlier = longestAttempt(journal?.entries ?? [], name);
  const known = { usual: table.get(name)?.wallSeconds, small: smallTable.get(file)?.wallSeconds, earlier };
  const needed = secondsNeeded(file, known) * slowdown.factor;
  if (needed > secondsLeft()) postponed.set(name, needed);
  return !postponed.has(name);
}

function record(result: FileResult): void {
  try {
    if (signal.aborted) journal?.recordCut(result);
    else journal?.recordResult(result);
  } catch (error) {
    console.error(`make test-long: ${errorMessageOf(error)}`);
    interruption.abort();
  }
}

await runQueue(jobs, { cores, maxJobs }, async (job) => {
  const { name, file, part, usual } = job;
  if (signal.aborted || !fitsBudget(job)) return;
  const outcome = await withStateHome({ ...environment, ...(part && { PART: part }) }, (env) =>
    runFile(commandOf(file), { env, signal, echo, timeoutSeconds: () => timeoutSeconds(usual) }),
  );
  const result = withCheckedSkips(job, outcome);
  record(result);
  if (journal && signal.aborted) return console.log(`${name} was interrupted, and runs again when the run is resumed`);
  results.push(result);
  process.stdout.write(
    (echo ? '' : formatFileOutput(result)) + resultLine(result, `${results.length}/${units.length}`),
  );
  if (outcome.failures.length > 0) return;
  slowdown.observe(usual, outcome);
  appendMeasured(SIZE, name, outcome);
});

if (postponed.size > 0) {
  const minutes = Math.ceil(Math.max(...postponed.values()) / 60);
  console.log(`${postponed.size} files did not fit into the budget; the longest of them needs BUDGET=${minutes + 1}m`);
}
// A run with a journal may have been resumed, so its summary includes the results of earlier invocations.
const counted: readonly FileResult[] = journal
  ? resultsFor(replay(journal.entries), allNames).map((one) => ({ ...one, file: one.name, stdout: '', stderr: '' }))
  : results;
process.stdout.write(summary(counted, { wallSeconds: (performance.now() - startMs) / 1000, settings }));
if (journal) console.log(`\n${describeRun(journal.entries, allNames).join('\n')}`);
journal?.close();
const hasFailed = counted.some(({ failures }) => failures.length > 0);
process.exitCode = hasFailed ? 1 : results.length < units.length || signal.aborted ? 3 : 0;
