/**
 * Tests the functions that decide which tests run after a source file is saved, and which of those tests need the
 * bundled `flotilla` command.
 */
import t from 'tap';
import { needsBundle, needsWholeBundle } from './needs-bundle.ts';
import { testsAffectedBy } from './suites.ts';

const raft = ['packages/state-store/raft/test/a.test.ts', 'packages/state-store/raft/test/deep/b.test.ts'];
const files = [
  ...raft,
  'packages/state-store/raft/test/c.long.test.ts',
  'packages/cli/test/d.test.ts',
  'test/e.test.ts',
];

const edits: Readonly<Record<string, readonly [saved: readonly string[], run: readonly (string | undefined)[]]>> = {
  "saving a source file selects its package's short tests": [['packages/state-store/raft/src/log/log.ts'], raft],
  "saving a test support module selects its package's short tests": [
    ['packages/state-store/raft/test/support/network.ts'],
    raft,
  ],
  'saving a test file selects only that file': [['packages/state-store/raft/test/a.test.ts'], [raft[0]]],
  'saving a long test selects nothing': [['packages/state-store/raft/test/c.long.test.ts'], []],
  'saving files in two places selects the tests of both': [
    ['packages/cli/src/main.ts', 'test/e.test.ts'],
    files.slice(-2),
  ],
};
for (const [title, [saved, run]] of Object.entries(edits)) t.strictSame(testsAffectedBy(saved, files), run, title);

t.equal(needsBundle('packages/state-store/raft/test/quorum.test.ts'), false, 'a unit test needs no bundle');
t.equal(
  needsBundle('packages/sdk/test/simulated-pods.test.ts'),
  true,
  'a test that loads a file of the bundle needs it',
);
t.strictSame(
  [needsBundle, needsWholeBundle].map((needs) => needs('packages/cli/test/command-line.test.ts')),
  [true, false],
  'a test that only runs the command does not wait for the whole bundle',
);
t.equal(needsBundle('test/e2e/newcomer.test.ts'), true, 'an end-to-end test needs it');
