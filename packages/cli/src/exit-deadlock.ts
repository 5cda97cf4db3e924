/**
 * Works around a deadlock in `process.exit` (issue 54918 of nodejs/node). From Node 24 on, V8's compilers allocate on their own threads. If
 * the heap has reached its limit, such a thread waits for the main thread to collect garbage, while the exiting main thread waits for it.
 * The process then never ends, and only SIGKILL removes it.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** The V8 of Node 24. */
const firstAffectedV8 = 13;

/** Collects garbage as the process exits, which releases a waiting thread and leaves room for the others. That takes about 20 ms. */
export function preventExitDeadlock(): void {
  if (Number.parseInt(process.versions.v8, 10) < firstAffectedV8) return;
  process.once('exit', () => {
    setFlagsFromString('--expose-gc');
    runInNewContext('globalThis.gc?.()');
  });
}
