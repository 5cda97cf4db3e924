/**
 * A module that tests preload into a store member with `node --expose-gc --import`. On the IPC message `memory`, it
 * runs a garbage collection and replies with the memory that is still in use.
 */

/** The reply to the IPC message `memory`. */
export interface MemoryAnswer {
  readonly type: 'memory';
  /** The bytes in use after a garbage collection, both on the JavaScript heap and outside it. */
  readonly usedBytes: number;
}

process.on('message', (message) => {
  if (message !== 'memory') return;
  gc?.();
  const { heapUsed, external } = process.memoryUsage();
  const answer: MemoryAnswer = { type: 'memory', usedBytes: heapUsed + external };
  process.send?.(answer);
});
process.channel?.unref();
