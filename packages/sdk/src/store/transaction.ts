/**
 * Optimistic, serializable transactions. An attempt reads at one revision and buffers its writes. Its commit requires
 * that no key that it has read has changed. Only an attempt that certainly wrote nothing is repeated.
 */
import { poll } from '@flotilla/base';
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
  const tryOnce = async (): Promise<{ readonly result: R; readonly revision: number } | undefined> => {
    throwIfStopped(connection, options?.signal);
    const attempt = new Attempt(connection, options);
    try {
      const result = await work(attempt);
      const revision = await attempt.commit();
      return revision === undefined ? undefined : { result, revision };
    } catch (error) {
      if (!isStoreError(error, 'ETCD_COMPACTED')) throw error;
      return undefined;
    }
  };
  const interval = { initialMs: 4, maxMs: 250, jitter: 1 };
  const committed = await poll(tryOnce, { clock, interval, timeoutMs, wakeSignals: [options?.signal] });
  if (committed) return committed;
  throw storeError('ETCD_CONFLICT', `other clients kept changing the transaction's keys for ${timeoutMs} ms`);
}
