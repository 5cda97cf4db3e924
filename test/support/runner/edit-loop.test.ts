/** Tests which files `make test WATCH=1` runs after a source file is saved. */
import t from 'tap';
import { testsAffectedBy } from './suites.ts';

const raft = ['packages/state-store/raft/test/a.test.ts', 'packages/state-store/raft/test/deep/b.test.ts'];
const files = [
  ...raft,
  'packages/state-store/raft/test/c.long.test.ts',
  'packages/cli/test/d.test.ts',
  'test/e2e/core.test.ts',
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
    ['packages/cli/src/main.ts', 'test/e2e/core.test.ts'],
    files.slice(-2),
  ],
};
for (const [title, [saved, run]] of Object.entries(edits)) t.strictSame(testsAffectedBy(saved, files), run, title);
