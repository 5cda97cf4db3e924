/**
 * Runs the shared runtime compliance suite against the sandbox runtime. When run as root, it also runs the suite as an
 * unprivileged user.
 */
import { fullSizeOnlyUnless } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { runtimeCompliance } from '@flotilla/cri/test/support/compliance';
import { openInheritableFiles } from './support/leaked-descriptors.ts';
import { isRoot, plainUser, runAgain } from './support/other-users.ts';
import { openSandboxBench, whereAllowed } from './support/sandbox-bench.ts';

const greeter = (port: number): string =>
  `require('net').createServer((socket) => socket.end('hello')).listen(${port})`;

const runsAgain = isRoot && whereAllowed.skip === false;

await openInheritableFiles(t);
// At the small test size, the pass as root is skipped, and only the pass as an unprivileged user runs.
const skip = whereAllowed.skip || fullSizeOnlyUnless(!runsAgain).skip;
await t.test(isRoot ? 'as root' : 'as this user', { skip }, async (t) => {
  runtimeCompliance({
    register: (sentence, run) => void t.test(`the sandbox runtime: ${sentence}`, run),
    open: openSandboxBench,
    shell: (program) => ['/bin/sh', '-c', program],
    greeter: (port) => ['node', '-e', greeter(port)],
    otherUser: { uid: 1234, gid: 1235 },
    isolates: true,
  });
});

if (runsAgain) await runAgain(import.meta.url, plainUser());
