/** Measures the memory that the process retains, for tests of memory limits. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
/** Runs the garbage collector on the whole heap, or with the type `minor` only on the young generation. */
export const collectGarbage = runInNewContext('gc') as (options?: { readonly type: 'minor' }) => void;

/** Runs the garbage collector, and returns the bytes that the heap and array buffers still use. */
export function retainedBytes(): number {
  // Collect twice, because the second collection waits until the buffers that the first one found unreachable have been
  // freed.
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
