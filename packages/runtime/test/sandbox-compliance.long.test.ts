import t from 'tap';
import { runtimeCompliance } from '@flotilla/cri/compliance';
import { openInheritableFiles } from './support/leaked-descriptors.ts';
import { isRoot, plainUser, runAgain } from './support/other-users.ts';
import { openSandboxBench, whereAllowed } from './support/sandbox-bench.ts';

const greeter = (port: number): string =>
  `require('net').createServer((socket) => socket.end('hello')).listen(${port})`;

await openInheritableFiles(t);
runtimeCompliance({
  register: (sentence, run) => void t.test(`the sandbox runtime: ${sentence}`, whereAllowed, run),
  open: openSandboxBench,
  shell: (program) => ['/bin/sh', '-c', program],
  greeter: (port) => ['node', '-e', greeter(port)],
  otherUser: { uid: 1234, gid: 1235 },
  isolates: true,
});

if (isRoot && whereAllowed.skip === false) await runAgain(import.meta.url, plainUser());
