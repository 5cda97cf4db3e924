/**
 * Tests the resumable run of `make test-long`: its journal, its rules for commits and seeds, its time budget, and the
 * splitting of long test files into parts.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inThisPart } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { openJournal } from './journal.ts';
import {
  type JournalEntry,
  type ResumeRequest,
  describeRun,
  longestAttempt,
  parseBudget,
  planResume,
  replay,
} from './long-run.ts';
import { partCounts, splitIntoParts } from './jobs.ts';
import { root } from './suites.ts';

const outcome = { passed: 2, failures: [], skips: [], wallSeconds: 5, cpuSeconds: 4 };
const result = (name: string, commit: string, failures: string[] = []): JournalEntry => ({
  ...outcome,
  type: 'result',
  name,
  commit,
  seed: '7',
  failures,
});
const names = ['raft', 'store', 'swap#1/2', 'swap#2/2', 'kubelet'];
const journal: readonly JournalEntry[] = [
  { type: 'start', commit: 'old', seed: '7' },
  result('raft', 'old'),
  result('store', 'old', ['it loses a key']),
  result('swap#1/2', 'old'),
  { type: 'cut', name: 'swap#2/2', commit: 'old', wallSeconds: 900, failures: ['it hangs'] },
];

function resume(entries: readonly JournalEntry[], commit: string, variables: ResumeRequest['variables'], changed = '') {
  return [...entries, ...planResume(replay(entries), { commit, names, variables, changedSince: () => [changed] })];
}

t.test(
  'a resumed long test run decides which files to repeat from RERUN, their earlier results and the changes since then',
  async (t) => {
    const cases = [
      ['old', {}, '', 'raft store swap#1/2'],
      ['old', { SEED: '7', CARRY_OVER: '1' }, '', 'raft store swap#1/2'],
      ['old', { RERUN: 'raft store' }, '', 'raft swap#1/2'],
      ['new', { CARRY_OVER: '1' }, '', 'raft swap#1/2'],
      ['new', { CARRY_OVER: '1', RERUN: 'raft' }, '', 'swap#1/2'],
      ['new', { CARRY_OVER: '1' }, 'swap', 'raft'],
    ] as const;
    for (const [commit, variables, changed, kept] of cases) {
      const { results } = replay(resume(journal, commit, variables, changed));
      t.equal([...results.keys()].join(' '), kept, `${commit} ${JSON.stringify(variables)} ${changed}`);
    }
  },
);

t.test(
  'the test runner refuses to resume a run on a different commit, with a different seed, or with a RERUN name that matches no test file',
  async (t) => {
    t.throws(() => resume(journal, 'new', { RERUN: 'raft' }), /on commit old, but new is checked out.*CARRY_OVER=1/);
    t.throws(() => resume(journal, 'old', { SEED: '8' }), /has SEED=7/);
    t.throws(() => resume(journal, 'new', { CARRY_OVER: '1', RERUN: 'rafd' }), /"rafd"/);
  },
);

t.test(
  'the summary of a long test run says whether all files ran, how many results come from an earlier commit, and which files failed before',
  async (t) => {
    t.match(describeRun(journal, names), [/SEED=7 is NOT complete: 2 of 4 files .* 6 assertions passed, 1 failed/]);
    const variables = { CARRY_OVER: '1', RERUN: 'raft' };
    const rest = ['raft', 'store', 'swap#2/2', 'kubelet'].map((name) => result(name, 'new'));
    const finished = resume([...resume(journal, 'new', variables), ...rest], 'new', variables);
    t.strictSame(describeRun(finished, names), [
      'make test-long on commit new with SEED=7 is complete: 4 of 4 files have run, with 10 assertions passed, 0 failed and 0 tests skipped.',
      'The results of 1 files are carried over from commit old.',
      "On commit new, 2 files were to run again (RERUN='raft').",
      'store has failed earlier, on commit old: it loses a key',
      'swap#2/2 has failed earlier, on commit old: it hangs',
    ]);
  },
);

t.test(
  "the test runner's journal of results survives a partly written line, and accepts no result after the checkout has changed",
  async (t) => {
    const clone = t.testdir({ '.gitignore': '.test-long\n', source: 'one' });
    const commit =
      'git add . && git -c user.name=t -c user.email=t@example.com -c commit.gpgsign=false commit -qm change';
    execFileSync('sh', ['-ec', `git init -q; ${commit}`], { cwd: clone });
    const open = async (seed: string, variables = {}) => {
      const opened = await openJournal({ root: clone, names, seed, variables });
      await t.rejects(openJournal({ root: clone, names, seed, variables: {} }), /another run is in progress/);
      opened.close();
      return opened;
    };
    const finished = (name: string) => ({ ...outcome, name, stdout: '', stderr: '' });
    (await open('7')).recordResult(finished('raft'));
    appendFileSync(join(clone, '.test-long/journal.jsonl'), '{"type":"resu');
    (await open('8')).recordResult(finished('store'));
    const third = await open('9');
    t.strictSame([replay(third.entries).seed, ...replay(third.entries).results.keys()], ['7', 'raft', 'store']);
    writeFileSync(join(clone, 'source'), 'two');
    t.throws(() => third.recordResult(finished('kubelet')), /the checkout was changed while kubelet ran/);
    await t.rejects(open('9'), /Commit these changes.*\n M source/);
    execFileSync('sh', ['-ec', commit], { cwd: clone });
    await t.rejects(open('9'), /Start over with FRESH=1/);
    const fresh = replay((await open('9', { FRESH: '1' })).entries);
    t.strictSame([fresh.seed, fresh.results.size], ['9', 0]);
  },
);

t.test('BUDGET is a duration, and the journal tells how long an interrupted file had run', async (t) => {
  t.strictSame(['', '110m', '1h30m'].map(parseBudget), [Infinity, 6600, 5400]);
  t.throws(() => parseBudget('110'), /such as 110m/);
  t.equal(longestAttempt(journal, 'swap#2/2'), 900);
});

t.test('when the test runner splits a long test file into parts, each test case is in exactly one part', async (t) => {
  for (const file of Object.keys(partCounts)) {
    t.match(readFileSync(join(root, file), 'utf8'), 'inThisPart(', file);
    for (const length of [1, 7, 100]) {
      const cases = Array.from({ length }, (_, i) => i);
      t.strictSame(
        splitIntoParts(file).flatMap(({ part }) => inThisPart(cases, part)),
        cases,
      );
    }
  }
  t.strictSame(inThisPart([1, 2], ''), [1, 2], 'a file that runs whole has all cases');
});
