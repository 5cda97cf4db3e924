/**
 * The test runner. Each file runs in a process of its own.
 *
 *     node dist-test/run.js short|all|full     a suite (`runner/suites.ts`), narrowed by ONLY
 *     node dist-test/run.js JOBS FILE…         these files, at most JOBS at a time
 *
 * `TAP_TIMEOUT` replaces every file's time-out, in seconds; 0 means none. The `tap` command is not used: it loads its coverage hooks into
 * every process that a test starts, which took more time than the tests themselves.
 */
import { execFileSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { findStaleEntries, findUnlistedSkips } from './runner/check-skips.ts';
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
const files = suite
  ? selectFiles(allTestFiles(), { suite, only: process.env['ONLY'] })
  : named.map((file) => relative(root, resolve(root, file)));
const cores = availableParallelism();
// With more files at once, their clusters miss deadlines on a slow machine.
const maxJobs = suite ? 2 * cores : Number(first);
if (!(maxJobs >= 1) || files.length === 0) throw new Error('usage: run.js short|all|full, or run.js JOBS FILE…');

const { SIZE, SEED } = sizeAndSeed(suite, process.env);
const settings = `SIZE=${SIZE} SEED=${SEED}`;
const environment = testEnvironment({ SIZE, SEED });
const slowdown = new Slowdown();
const interruption = new AbortController();
const results: FileResult[] = [];

function timeoutSeconds(usual: UsualTimes): number {
  const given = process.env['TAP_TIMEOUT'];
  return given ? Number(given) || Infinity : usual.timeoutSeconds * slowdown.factor;
}

/** Under `CI=true` a file must skip exactly what the list says. */
function withCheckedSkips(file: string, outcome: Outcome): FileResult {
  if (process.env['CI'] !== 'true') return { ...outcome, file };
  const { failures, skips } = outcome;
  const stale = failures.length === 0 && SIZE === 'small' ? findStaleEntries(file, skips) : [];
  return { ...outcome, file, failures: [...failures, ...findUnlistedSkips(file, skips), ...stale] };
}

console.log(`running ${files.length} files with ${settings}`);
const tools = suite === 'full' ? toolsNeededBy(files) : [];
if (tools.length > 0)
  execFileSync(process.execPath, [join(root, 'dist-test/tools/build.js'), ...tools], { stdio: 'inherit' });

const startMs = performance.now();
const commandOf = await prepareCommands(files);
const table = readTable(SIZE);
const jobs = files.map((file) => ({ file, usual: usualTimes(file, table, SIZE) }));
const echo = files.length === 1;
const { signal } = interruption;
for (const name of ['SIGINT', 'SIGTERM']) process.once(name, () => interruption.abort());

await runQueue(jobs, { cores, maxJobs }, async ({ file, usual }) => {
  if (signal.aborted) return;
  const outcome = await withStateHome(environment, (env) =>
    runFile(commandOf(file), { env, signal, echo, timeoutSeconds: () => timeoutSeconds(usual) }),
  );
  const result = withCheckedSkips(file, outcome);
  results.push(result);
  process.stdout.write(
    (echo ? '' : formatFileOutput(result)) + resultLine(result, `${results.length}/${files.length}`),
  );
  if (outcome.failures.length > 0) return;
  slowdown.observe(usual, outcome);
  appendMeasured(SIZE, file, outcome);
});

process.stdout.write(summary(results, { wallSeconds: (performance.now() - startMs) / 1000, settings }));
process.exitCode = signal.aborted || results.some(({ failures }) => failures.length > 0) ? 1 : 0;
