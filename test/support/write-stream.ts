/**
 * A continuous stream of writes through an etcd client. Each write uses a new key, and is sent as soon as the previous
 * one has finished. Tests that inject faults into the store use it to find out which writes were acknowledged and how
 * long the store was unavailable.
 */
import { errorCodeOf, markHandled } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';

export interface WriteStream {
  /** Keys whose writes were acknowledged, in order. */
  readonly acknowledged: readonly string[];
  /**
   * Returns the longest time between two consecutive acknowledgements, in milliseconds.
   * @param from the zero-based index of the first acknowledgement to consider
   */
  longestGapMs(from?: number): number;
  /**
   * Stops the stream, and resolves when the last write has finished. Rejects if an unexpected error ended the stream
   * earlier.
   */
  stop(): Promise<void>;
}

export interface WriteStreamOptions {
  readonly prefix: string;
  /** Milliseconds after which an unanswered write is abandoned and the next one is sent. Default: 500. */
  readonly timeoutMs?: number;
}

/**
 * The codes of transient errors, which do not end the stream. A write that fails with one of them may or may not have
 * been applied, and is not recorded as acknowledged.
 */
const passing: ReadonlySet<unknown> = new Set([
  'ETCD_UNKNOWN_OUTCOME',
  'ETCD_UNAVAILABLE',
  'ETCD_TIMEOUT',
  'ETCD_NO_LEADER',
]);

export function startWriteStream(client: EtcdClient, options: WriteStreamOptions): WriteStream {
  const { prefix, timeoutMs = 500 } = options;
  const acknowledged: string[] = [];
  const timesMs: number[] = [];
  let stopped = false;
  const run = async (): Promise<void> => {
    for (let i = 0; !stopped; i++) {
      const key = `${prefix}${String(i).padStart(6, '0')}`;
      try {
        await client.kv.put({ key, value: String(i) }, { timeoutMs });
        acknowledged.push(key);
        timesMs.push(performance.now());
      } catch (error) {
        if (!passing.has(errorCodeOf(error))) throw error;
        // Pause briefly, because a member may reject writes immediately, and a tight retry loop would keep it busy.
        await new Promise((resolve) => setTimeout(resolve, 1));
      }
    }
  };
  const running = run();
  // If the loop fails, `stop()` rethrows the error, so it is not an unhandled rejection.
  markHandled(running);
  return {
    acknowledged,
    longestGapMs: (from = 0) =>
      timesMs.slice(from).reduce((longest, time, i, times) => Math.max(longest, time - (times[i - 1] ?? time)), 0),
    async stop() {
      stopped = true;
      await running;
    },
  };
}
