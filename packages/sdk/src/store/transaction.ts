/**
 * Optimistic, serializable transactions. An attempt reads at one revision and buffers its writes. Its commit requires
 * that no key that it has read has changed. Only an attempt that certainly wrote nothing is repeated.
 */
import { createBackoff, sleep, systemRandomness } from '@flotilla/base';
import type { Cancelable, Transaction } from './api.ts';
import { Attempt } from './attempt.ts';
import { type Connection, throwIfStopped } from './connection.ts';
import { checkOptions, isStoreError, storeError } from './errors.ts';
import type { Keyspace } from './keyspace.ts';

export async function transact<T, R>(
  space: Keyspace<T>,
  options: Cancelable | undefined,
  work: (transaction: Transaction<T>) => R | Promise<R>,
): Promise<R> {
  checkOptions(options, ['signal']);
  return (await attemptUntilCommitted(space.connection, options, (attempt) => work(attempt.in(space)))).result;
}

/** `revision` is that of the commit, or 0 if nothing was written. */
export async function attemptUntilCommitted<R>(
  connection: Connection,
  options: Cancelable | undefined,
  work: (attempt: Attempt) => R | Promise<R>,
): Promise<{ readonly result: R; readonly revision: number }> {
  const { clock, timeoutMs } = connection;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const backoff = createBackoff({ initialMs: 4, maxMs: 250, jitter: 1 }, systemRandomness);
  do {
    throwIfStopped(connection, options?.signal);
    const attempt = new Attempt(connection, options);
    try {
      const result = await work(attempt);
      const revision = await attempt.commit();
      if (revision !== undefined) return { result, revision };
    } catch (error) {
      if (!isStoreError(error, 'ETCD_COMPACTED')) throw error;
    }
    await sleep(clock, backoff.nextMs(), options?.signal);
  } while (clock.monotonicMs() < deadlineMs);
  throw storeError('ETCD_CONFLICT', `other clients kept changing the transaction's keys for ${timeoutMs} ms`);
}
