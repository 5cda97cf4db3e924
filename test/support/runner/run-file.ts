/** Runs one test process, enforces its timeout, and parses its TAP output. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from '@flotilla/base';
import { Parser, type Plan, type Result } from 'tap-parser';
import { processTree, signalAll } from './process-tree.ts';
import type { Command } from './command.ts';
import { takeChildCpuSeconds } from './cpu-time.ts';
import { collectInvalidWrites } from './invalid-writes.ts';
import { withSourcePositions } from './source-positions.ts';

export interface Skip {
  /** The titles of the skipped test and its parents, joined with ` > `. Empty if the whole file was skipped. */
  readonly test: string;
  readonly reason: string;
}

interface Tally {
  passed: number;
  readonly failures: string[];
  /** The skipped tests, including those marked as TODO. */
  readonly skips: Skip[];
}

export interface Outcome extends Readonly<Tally> {
  readonly wallSeconds: number;
  readonly cpuSeconds: number;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * The failure message for a test file that was aborted. It comes first in the file's list of failures, before the
 * assertions that had already failed.
 */
export const interrupted = 'interrupted';

interface RunOptions {
  readonly env: NodeJS.ProcessEnv;
  /** Returns the timeout. It is called repeatedly while the process runs. */
  readonly timeoutSeconds: () => number;
  /** Aborting this signal stops the file in the same way as a timeout. */
  readonly signal?: AbortSignal;
}

/** The milliseconds that tap gets after SIGALRM to report which test is hanging, before it is killed. */
const graceMs = 3000;

/**
 * Adds the results of `parser` and of its subtests, at any depth, to `tally`. A subtest's own result line counts only
 * if it is a skip, or a failure that none of its assertions has reported.
 */
function tallyResults(parser: Parser, tally: Tally, parents: readonly string[] = []): void {
  let failuresBeforeChild: number | undefined;
  parser.on('child', (child: Parser) => {
    failuresBeforeChild = tally.failures.length;
    tallyResults(child, tally, [...parents, child.name]);
  });
  parser.on('plan', ({ end, comment }: Plan) => {
    // An empty plan means a skip only for a whole file or with a skip comment. Many subtests have no assertions and
    // simply throw if they fail.
    const isSkipped = end === 0 && (parents.length === 0 || /^skip/i.test(comment));
    if (isSkipped) tally.skips.push({ test: parents.join(' > '), reason: comment.replace(/^skip\s*/i, '') });
  });
  parser.on('assert', ({ ok, name, skip, todo }: Result) => {
    const test = [...parents, name].join(' > ');
    const directive = skip || todo;
    const isReported = tally.failures.length > (failuresBeforeChild ?? Infinity);
    if (directive) tally.skips.push({ test, reason: directive === true ? '' : directive });
    else if (!ok && !isReported) tally.failures.push(test);
    else if (ok && failuresBeforeChild === undefined) tally.passed++;
    failuresBeforeChild = undefined;
  });
}

/** Counts the results in TAP output. `isComplete` is false if the output has a failure or lacks its plan. */
function tallyTap(tap: string): { readonly tally: Tally; readonly isComplete: boolean } {
  const tally: Tally = { passed: 0, failures: [], skips: [] };
  const parser = new Parser();
  tallyResults(parser, tally);
  parser.end(tap);
  return { tally, isComplete: parser.ok && /^1\.\.\d+/m.test(tap) };
}

function collect(stream: Readable): () => string {
  let collected = '';
  stream.setEncoding('utf8').on('data', (chunk: string) => (collected += chunk));
  return () => collected;
}

/** Resolves to true if `ended` resolves within `ms`. */
async function endsWithin(ended: Promise<unknown>, ms: number): Promise<boolean> {
  return Promise.race([ended.then(() => true), sleep(ms, false, { ref: false })]);
}

export async function runFile(
  [program, ...args]: Command,
  { env, timeoutSeconds, signal }: RunOptions,
): Promise<Outcome> {
  const startMs = performance.now();
  const elapsedSeconds = (): number => (performance.now() - startMs) / 1000;
  const marker = `TEST_FILE_${randomUUID().replaceAll('-', '')}`;
  const invalidWrites = collectInvalidWrites();
  takeChildCpuSeconds();
  const child = spawn(program, args, {
    env: { ...env, ...invalidWrites.env, TAP: '1', TAP_TIMEOUT: '0', [marker]: '1' },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let cpuSeconds = 0;
  child.once('exit', () => (cpuSeconds = takeChildCpuSeconds()));
  await once(child, 'spawn');
  const { pid, stdout: out, stderr: error } = child;
  assert(pid !== undefined, 'a spawned process has an id');
  const [stdout, stderr] = [collect(out), collect(error)];
  const closed = once(child, 'close');

  // What a file prints after an interruption is not counted, because the interruption itself makes its tests fail.
  let uninterruptedOutput = '';
  const keepOutput = (): void => void (uninterruptedOutput = stdout());
  signal?.addEventListener('abort', keepOutput);

  let isCutOff = false;
  while (!isCutOff && !(await endsWithin(closed, 250))) {
    isCutOff = signal?.aborted === true || elapsedSeconds() > timeoutSeconds();
  }
  const wallSeconds = elapsedSeconds();
  if (isCutOff) {
    // List the processes before signaling the test. Once it has died, its children are reparented and no longer show up
    // as descendants.
    const tree = processTree(pid, marker);
    child.kill('SIGALRM');
    await endsWithin(closed, graceMs);
    child.kill('SIGKILL');
    signalAll([...tree, ...processTree(pid, marker)], 'SIGKILL');
    // Close the pipes if they are still open, which means that a process escaped the kill and still holds them.
    if (!(await endsWithin(closed, graceMs))) for (const pipe of [out, error]) pipe.destroy();
  }
  await closed;
  signal?.removeEventListener('abort', keepOutput);

  const { tally, isComplete } = tallyTap(signal?.aborted ? uninterruptedOutput : stdout());
  const { failures } = tally;
  if (signal?.aborted) failures.unshift(interrupted);
  else if (isCutOff) failures.unshift(`timed out after ${wallSeconds.toFixed(0)} s`);
  if (!isComplete && failures.length === 0) failures.push('ended before all its tests had run');
  if (child.exitCode !== 0 && failures.length === 0) failures.push(`exited with ${child.exitCode ?? child.signalCode}`);
  failures.push(...invalidWrites.close());
  // The TAP parser reports a skipped file if no top-level test has finished, which is common in an interrupted file.
  const skips = signal?.aborted ? [] : tally.skips;
  const readable = (output: string): string => (failures.length > 0 ? withSourcePositions(output) : output);
  return { ...tally, skips, wallSeconds, cpuSeconds, stdout: readable(stdout()), stderr: readable(stderr()) };
}
