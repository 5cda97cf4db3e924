/**
 * Runs the shared runtime compliance suite against the process runtime. If the tests run as root in `make test-long`,
 * it repeats the suite as an unprivileged user.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { machineHas, needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { runtimeCompliance } from '@flotilla/cri/test/support/compliance';
import { openInheritableFiles } from '../support/leaked-descriptors.ts';
import { isRoot, plainUser, runAgain } from '../support/other-users.ts';
import { openBench } from '../support/runtime-bench.ts';

/**
 * Returns the source of a server that answers `hello` and holds 256 MiB of memory. A killed process frees its memory
 * before it closes its sockets, so the large allocation keeps the port open for longer. That lets a test detect a call
 * to stop the container that returns too early.
 */
const greeter = (port: number): string =>
  `globalThis.ballast = Buffer.alloc(256 << 20, 1); require('net').createServer((socket) => socket.end('hello')).listen(${port})`;

/** The process runtime gets terminals from `script`. Pod IPs, pipes, statistics and waiting for descendants need Linux. */
function needsOf(sentence: string) {
  if (/terminal|file descriptors/.test(sentence)) return needs('script');
  return /unique IP address|reopen through|port is reachable|listContainerStats/.test(sentence) ? needs('Linux') : {};
}

await openInheritableFiles(t);
runtimeCompliance({
  register: (sentence, run) => void t.test(`the process runtime: ${sentence}`, needsOf(sentence), run),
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
  otherUser: machineHas('other users') ? { uid: 65_534, gid: 65_533 } : undefined,
});

if (isRoot) {
  const user = plainUser();
  await runAgain(import.meta.url, { ...user, skip: fullSizeOnly.skip || user.skip });
}
