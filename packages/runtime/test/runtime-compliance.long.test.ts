import t from 'tap';
import { runtimeCompliance } from '@flotilla/cri/compliance';
import { openInheritableFiles } from './support/leaked-descriptors.ts';
import { isRoot, plainUser, runAgain } from './support/other-users.ts';
import { openBench } from './support/runtime-bench.ts';

const greeter = (port: number): string =>
  `require('net').createServer((socket) => socket.end('hello')).listen(${port})`;

await openInheritableFiles(t);
runtimeCompliance({
  register: (sentence, run) => void t.test(`the process runtime: ${sentence}`, run),
  open() {
    const bench = openBench();
    return Promise.resolve({
      node: bench.node,
      logDirectory: bench.logDirectory,
      reopen() {
        bench.reopen();
        return Promise.resolve(bench.node);
      },
      close: () => bench.close(),
    });
  },
  shell: (program) => ['/bin/sh', '-c', program],
  greeter: (port) => ['node', '-e', greeter(port)],
  isolates: false,
  otherUser: isRoot ? { uid: 65_534, gid: 65_533 } : undefined,
});

if (isRoot) await runAgain(import.meta.url, plainUser());
