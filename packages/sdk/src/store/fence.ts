/** Sends writes in a transaction that also checks that the writer's locks are still held. */
import { setMaxListeners } from 'node:events';
import { errorCodeOf } from '@flotilla/base';
import type { BytesLike, Compare, Operation, TxnResponse } from '@flotilla/store-client';
import type { Cancelable, Session } from './api.ts';
import { type Connection, onAbort } from './connection.ts';
import { storeError } from './errors.ts';
import type { OpenSession } from './session.ts';

/** One life of a key: from its creation to its deletion. */
export interface CreatedKey {
  readonly key: string;
  readonly createRevision: number;
}

/** A lock or a claim is held as long as its key exists with the same create revision. */
export interface Fence extends CreatedKey, Pick<OpenSession, 'end'> {
  readonly session: Pick<Session, 'signal'>;
}

/** The fence of a key that has a session of its own. */
export type LeasedFence = CreatedKey & OpenSession;

/** Returns a fence that ends with `parent`, and can end earlier without affecting it. */
export function fenceWithin(parent: Session, { key, createRevision }: CreatedKey): Fence {
  const ended = new AbortController();
  setMaxListeners(0, ended.signal);
  const stopListening = onAbort(parent.signal, () => ended.abort(parent.signal.reason));
  return {
    key,
    createRevision,
    session: {
      get signal() {
        // Reading the parent's signal checks its deadline.
        return parent.signal.aborted ? parent.signal : ended.signal;
      },
    },
    end(reason, cause) {
      stopListening();
      ended.abort(storeError('ETCD_LOCK_LOST', `"${key}" is no longer held: ${reason}`, cause));
    },
  };
}

export function stillExists({ key, createRevision }: CreatedKey): Compare {
  return { key, target: 'createRevision', result: 'equal', operand: createRevision };
}

export function isMissing(key: string): Compare {
  return stillExists({ key, createRevision: 0 });
}

/** @param modRevision 0 for a key that did not exist */
export function isUnchanged(key: BytesLike, modRevision: number): Compare {
  return { key, target: 'modRevision', result: 'equal', operand: modRevision };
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
  const areHeld = fences.map(stillExists);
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

/** The default limit of 128 operations counts those of a transaction and of one nested in it together. */
export const operationsPerCommit = 100;

/** Commits operations that are independent of each other, in as many transactions as their number needs. */
export async function commitEach(
  connection: Connection,
  fence: Fence,
  operations: readonly Operation[],
): Promise<void> {
  for (let start = 0; start < operations.length; start += operationsPerCommit) {
    await commit(connection, { fences: [fence], writes: operations.slice(start, start + operationsPerCommit) });
  }
}
