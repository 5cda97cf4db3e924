/**
 * The journal of the resumable run of `make test-long`, in `.test-long/`, with the output of each failed or interrupted
 * file beside it. Each entry is a line of JSON, and is synced to disk when its test file has finished. SIGKILL or a
 * reboot therefore loses only the results of the files that were running.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf, syncDirectory } from '@flotilla/base';
import { lockDirectory } from '@flotilla/linux';
import { type JournalEntry, planResume, replay } from './long-run.ts';
import type { JobResult } from './report.ts';
import { interrupted } from './run-file.ts';

export interface Journal {
  readonly entries: readonly JournalEntry[];
  /** Records a finished file. @throws Error if the checkout has changed since the run began, and then records nothing */
  recordResult(result: JobResult): void;
  /**
   * Records that a test file was interrupted, and how long it had run. The file is started again only when more time
   * than that is available. The assertions that had already failed are recorded too, so that a later pass does not hide
   * them.
   */
  recordCut(result: JobResult): void;
  /**
   * Releases the lock that keeps two test runs from using the journal at once. A lock whose process has died is
   * ignored.
   */
  close(): void;
}

export interface JournalOptions {
  /** The root of the clone. */
  readonly root: string;
  /** The names of all test files. A long file that runs in several parts has one name for each part. */
  readonly names: readonly string[];
  /** The seed of a new run. */
  readonly seed: string;
  readonly variables: NodeJS.ProcessEnv;
}

/** Reads a journal, and cuts off a last line that a power loss has left incomplete. */
function readEntries(path: string): JournalEntry[] {
  if (!existsSync(path)) return [];
  const bytes = readFileSync(path);
  const end = bytes.lastIndexOf('\n') + 1;
  truncateSync(path, end);
  const lines = bytes.subarray(0, end).toString().split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as JournalEntry);
}

function lockJournal(directory: string): { release(): void } {
  try {
    return lockDirectory(directory);
  } catch (cause) {
    if (errorCodeOf(cause) !== 'DATA_DIR_IN_USE') throw cause;
    throw new Error(`another run is in progress in this clone; ${directory}/lock.json names its process`, { cause });
  }
}

/**
 * Resumes the recorded run, or starts one.
 * @throws Error if the checkout has uncommitted changes, if another run is in progress, or if `planResume` refuses to
 *   resume the run
 */
export async function openJournal({ root, names, seed, variables }: JournalOptions): Promise<Journal> {
  const git = (...args: readonly string[]): string =>
    execFileSync('git', ['--no-optional-locks', ...args], { cwd: root, encoding: 'utf8' }).trimEnd();
  const changes = git('status', '--porcelain');
  if (changes !== '')
    throw new Error(`a recorded run tests a commit. Commit these changes, or choose files with ONLY:\n${changes}`);
  if (variables['TAP_GREP'])
    throw new Error('a recorded run tests whole files: unset TAP_GREP, or choose files with ONLY');
  const commit = git('rev-parse', 'HEAD');
  const directory = join(root, '.test-long');
  const path = join(directory, 'journal.jsonl');
  mkdirSync(directory, { recursive: true });
  const lock = lockJournal(directory);
  if (variables['FRESH'] === '1' && existsSync(path)) renameSync(path, join(directory, `journal-${Date.now()}.jsonl`));

  const entries = readEntries(path);
  const append = (entry: JournalEntry): void => {
    appendFileSync(path, `${JSON.stringify(entry)}\n`, { flush: true });
    entries.push(entry);
  };
  if (entries.length === 0) append({ type: 'start', commit, seed });
  await Promise.all([directory, root].map((one) => syncDirectory(one)));
  const changedSince = (earlier: string): readonly string[] => git('diff', '--name-only', earlier, commit).split('\n');
  try {
    planResume(replay(entries), { commit, names, changedSince, variables }).forEach(append);
  } catch (error) {
    lock.release();
    throw error;
  }
  const run = { commit, seed: replay(entries).seed };
  const appendLog = (name: string, output: string): void =>
    appendFileSync(join(directory, `${name.replaceAll('/', '-')}.${commit.slice(0, 8)}.log`), output);

  return {
    entries,
    recordResult({ name, stdout, stderr, ...outcome }) {
      if (git('rev-parse', 'HEAD') !== commit || git('status', '--porcelain', '--untracked-files=no') !== '')
        throw new Error(`the checkout was changed while ${name} ran, so its result is not recorded`);
      if (outcome.failures.length > 0) appendLog(name, stdout + stderr);
      append({ type: 'result', name, ...run, ...outcome });
    },
    recordCut({ name, stdout, stderr, wallSeconds, failures: allFailures }) {
      appendLog(name, stdout + stderr);
      const failures = allFailures.filter((failure) => failure !== interrupted);
      append({ type: 'cut', name, commit, wallSeconds, failures });
    },
    close: lock.release,
  };
}
