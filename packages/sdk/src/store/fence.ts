/** Sends writes in a transaction that also checks that the writer's locks are still held. */
import { errorCodeOf } from '@flotilla/base';
import type { Compare, Operation, TxnResponse } from '@flotilla/store-client';
import type { Cancelable } from './api.ts';
import type { Connection } from './connection.ts';
import { storeError } from './errors.ts';
import type { OpenSession } from './session.ts';

/** A lock is held as long as its key exists with the same create revision. */
export interface Fence extends OpenSession {
  readonly key: string;
  readonly createRevision: number;
}

interface Commit {
  readonly fences: readonly Fence[];
  readonly conditions?: readonly Compare[];
  readonly writes: readonly Operation[];
}

/**
 * The response has not `succeeded` if one of `conditions` was false. Losing a lock does not cancel a commit in flight,
 * because that would make its outcome unknown.
 * @throws StoreError `ETCD_LOCK_LOST` or `ETCD_SESSION_LOST`
 */
export async function commit(
  { etcd }: Connection,
  { fences, conditions = [], writes }: Commit,
  options?: Cancelable,
): Promise<TxnResponse> {
  for (const { session } of fences) session.signal.throwIfAborted();
  const areHeld = fences.map(({ key, createRevision }): Compare => ({
    key,
    target: 'createRevision',
    result: 'equal',
    operand: createRevision,
  }));
  const failure = fences.map(({ key }): Operation => ({ type: 'range', key, keysOnly: true }));
  const response = await etcd.kv
    .txn({ compare: [...areHeld, ...conditions], success: writes, failure }, options)
    .catch((error: unknown) => {
      if (errorCodeOf(error) !== 'ETCD_LEASE_NOT_FOUND') throw error;
      throw storeError('ETCD_SESSION_LOST', 'the session has ended: its lease has expired or was revoked', error);
    });
  if (response.succeeded) return response;
  for (const [index, { createRevision, session, end }] of fences.entries()) {
    const found = response.responses[index];
    if (found?.type !== 'range' || found.kvs[0]?.createRevision !== createRevision) end('its key is gone');
    session.signal.throwIfAborted();
  }
  return response;
}
