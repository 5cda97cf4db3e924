/**
 * Runs tests, each file in a process of its own: `node dist-test/run.js JOBS packages/raft/test/quorum.test.ts …`.
 *
 * `tap FILE...` does the same, but loads its coverage hooks into every process that a test starts (members, components, pods:
 * thousands in all), which took more time than the tests themselves.
 */
import { report } from '@tapjs/reporter';
import t from 'tap';
import { spawnTests } from './runner/spawn-tests.ts';

/** The reporter asks for options of the `tap` command: all have their defaults. */
const noOptions = { get: () => undefined } as unknown as Parameters<typeof report>[2];

const [jobs, ...files] = process.argv.slice(2);
const reporter = process.env['TAP_REPORTER'] ?? (process.stdout.isTTY ? 'base' : 'tap');
const isPlain = reporter === 'tap';

// oxlint-disable-next-line no-restricted-properties -- the limits are those of the files
t.setTimeout(0);
t.jobs = Number(jobs);
t.plan(files.length);
if (!isPlain) await report(reporter, t, noOptions);
await spawnTests(t, files, { stdio: isPlain ? 'inherit' : 'pipe' });
