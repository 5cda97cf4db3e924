/**
 * Works around a deadlock in `process.exit` (nodejs/node issue 54918). Since Node 24, V8's compilers allocate memory on
 * background threads. If the heap has reached its limit, such a thread waits for the main thread to collect garbage,
 * while the exiting main thread waits for that thread to finish. The process then hangs until it gets SIGKILL.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** The first major version of V8 that has the deadlock. It is the version in Node 24. */
const firstAffectedV8 = 13;

/**
 * Registers an exit handler that collects garbage. This unblocks any V8 compiler thread that is waiting for a
 * collection, and frees heap space for V8's other threads. The collection takes about 20 ms.
 */
export function preventExitDeadlock(): void {
  if (Number.parseInt(process.versions.v8, 10) < firstAffectedV8) return;
  process.once('exit', () => {
    setFlagsFromString('--expose-gc');
    runInNewContext('globalThis.gc?.()');
  });
}
