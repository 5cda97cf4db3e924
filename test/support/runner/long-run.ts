/**
 * The decisions of the resumable run of `make test-long`, as pure functions of its journal. `journal.ts` stores the journal.
 *
 * A run has one seed. Each result names its commit, and results of an earlier commit count only after the user has carried them over. A
 * file that has failed is run again only on a new commit or if the user names it, and the summary keeps its failure in either case.
 */
import { durationMs } from '@flotilla/base';
import type { Outcome } from './run-file.ts';
import { splitWords } from './suites.ts';

export interface RecordedResult extends Omit<Outcome, 'stdout' | 'stderr'> {
  readonly type: 'result';
  /** The name of the test file, or of one part of a file that runs in several parts, such as `FILE#2/4`. */
  readonly name: string;
  readonly commit: string;
  readonly seed: string;
}

export type JournalEntry =
  /** The first entry of every journal. */
  | { readonly type: 'start'; readonly commit: string; readonly seed: string }
  /**
   * Records that the run continues on `commit`, and that the test files in `names` must run again. `words` is the value
   * of `RERUN`, with which the user selects files to repeat.
   */
  | { readonly type: 'rerun'; readonly commit: string; readonly names: readonly string[]; readonly words: string }
  /** The file was interrupted after `wallSeconds`, and has no result. `failures` are the assertions that had failed until then. */
  | ({ readonly type: 'cut' } & Pick<RecordedResult, 'name' | 'commit' | 'wallSeconds' | 'failures'>)
  | RecordedResult;

export interface RunState {
  readonly commit: string;
  readonly seed: string;
  /** The results that no rerun has invalidated, keyed by the name of the test file or of its part. */
  readonly results: ReadonlyMap<string, RecordedResult>;
}

const short = (commit: string): string => commit.slice(0, 8);
const hasFailed = ({ failures }: Pick<RecordedResult, 'failures'>): boolean => failures.length > 0;

/** Replays a journal. An empty journal gives an empty commit and seed. */
export function replay(journal: readonly JournalEntry[]): RunState {
  const state = { commit: '', seed: '', results: new Map<string, RecordedResult>() };
  for (const entry of journal) {
    if (entry.type === 'start') state.seed = entry.seed;
    if (entry.type === 'start' || entry.type === 'rerun') state.commit = entry.commit;
    if (entry.type === 'rerun') for (const name of entry.names) state.results.delete(name);
    if (entry.type === 'result') state.results.set(entry.name, entry);
  }
  return state;
}

export interface ResumeRequest {
  /** The commit that is checked out. */
  readonly commit: string;
  /**
   * The names of all test files in the checked-out commit. A file that runs in several parts has one name for each
   * part.
   */
  readonly names: readonly string[];
  /** Returns the paths that have changed since a commit. */
  readonly changedSince: (commit: string) => readonly string[];
  readonly variables: Readonly<Partial<Record<'SEED' | 'CARRY_OVER' | 'RERUN', string>>>;
}

/**
 * Returns the journal entries to append before a run is resumed. `RERUN`, which selects test files to repeat, never
 * repeats one that has passed on the current commit. The same command can therefore be used each time that the run is
 * resumed.
 * @throws Error if the request would mix seeds, or mix commits without `CARRY_OVER`, or if a word of `RERUN` matches no file
 */
export function planResume(state: RunState, request: ResumeRequest): readonly JournalEntry[] {
  const { commit, names, changedSince, variables } = request;
  const { SEED, CARRY_OVER, RERUN = '' } = variables;
  if (SEED && SEED !== state.seed)
    throw new Error(`the recorded run has SEED=${state.seed}. Leave SEED out to resume it, or start over with FRESH=1`);
  const isNewCommit = commit !== state.commit;
  if (isNewCommit && CARRY_OVER !== '1') {
    throw new Error(
      `the recorded run is on commit ${short(state.commit)}, but ${short(commit)} is checked out. Start over with FRESH=1, or keep ` +
        "its results with CARRY_OVER=1 RERUN='WORDS', where the words are parts of the paths of the files that the change can affect",
    );
  }
  const words = splitWords(RERUN);
  const unmatched = words.find((word) => !names.some((name) => name.includes(word)));
  if (unmatched !== undefined) throw new Error(`RERUN: no test file has "${unmatched}" in its path`);
  const changed = isNewCommit ? changedSince(state.commit) : [];
  const isDropped = (result: RecordedResult): boolean => {
    if (isNewCommit && (hasFailed(result) || changed.includes(result.name.replace(/#.*/, '')))) return true;
    return words.some((word) => result.name.includes(word)) && (result.commit !== commit || hasFailed(result));
  };
  const dropped = [...state.results.values()].filter(isDropped).map(({ name }) => name);
  return isNewCommit || dropped.length > 0 ? [{ type: 'rerun', commit, names: dropped, words: words.join(' ') }] : [];
}

/** Returns the longest time for which a file has run so far, in seconds. Failures are left out, because the file may have hung. */
export function longestAttempt(journal: readonly JournalEntry[], name: string): number {
  const attempts = journal.flatMap((entry) =>
    entry.type === 'cut' || (entry.type === 'result' && !hasFailed(entry)) ? entry : [],
  );
  return Math.max(0, ...attempts.filter((entry) => entry.name === name).map(({ wallSeconds }) => wallSeconds));
}

/**
 * Returns the current results of the test files, or parts of files, that `names` lists. Files that were deleted
 * meanwhile are left out.
 */
export function resultsFor({ results }: RunState, names: readonly string[]): readonly RecordedResult[] {
  return names.flatMap((name) => results.get(name) ?? []);
}

/**
 * Returns sentences that describe a test run, for use in the docs. They state the commit, the seed, the test counts,
 * the results that were carried over from earlier commits, and every failure in an attempt that was interrupted or
 * repeated.
 */
export function describeRun(journal: readonly JournalEntry[], names: readonly string[]): readonly string[] {
  const state = replay(journal);
  const results = resultsFor(state, names);
  const sum = (count: (result: RecordedResult) => number): number => results.reduce((all, one) => all + count(one), 0);
  const countFiles = (list: readonly string[]): number => new Set(list.map((name) => name.replace(/#.*/, ''))).size;
  const pending = names.filter((name) => !state.results.has(name));
  const lines = [
    `make test-long on commit ${short(state.commit)} with SEED=${state.seed} is ${pending.length === 0 ? 'complete' : 'NOT complete'}: ` +
      `${countFiles(names) - countFiles(pending)} of ${countFiles(names)} files have run, with ${sum(({ passed }) => passed)} ` +
      `assertions passed, ${sum(({ failures }) => failures.length)} failed and ${sum(({ skips }) => skips.length)} tests skipped.`,
  ];
  for (const commit of new Set(results.map((result) => result.commit).filter((commit) => commit !== state.commit))) {
    const carried = results.filter((result) => result.commit === commit).map(({ name }) => name);
    lines.push(`The results of ${countFiles(carried)} files are carried over from commit ${short(commit)}.`);
  }
  for (const entry of journal) {
    if (entry.type !== 'rerun') continue;
    const named = entry.words === '' ? 'no file was named' : `RERUN='${entry.words}'`;
    lines.push(`On commit ${short(entry.commit)}, ${countFiles(entry.names)} files were to run again (${named}).`);
  }
  for (const entry of journal) {
    const isSuperseded = entry.type === 'cut' || (entry.type === 'result' && !results.includes(entry));
    if (isSuperseded && hasFailed(entry))
      lines.push(`${entry.name} has failed earlier, on commit ${short(entry.commit)}: ${entry.failures[0]}`);
  }
  return lines;
}

/**
 * Returns the seconds that a duration such as `110m` or `1h30m` stands for, or `Infinity` if no duration is given.
 * @throws Error for other texts
 */
export function parseBudget(text: string | undefined): number {
  if (!text) return Infinity;
  const ms = durationMs(text);
  if (ms === undefined || ms <= 0) throw new Error(`BUDGET must be a duration such as 110m or 2h, not "${text}"`);
  return ms / 1000;
}
