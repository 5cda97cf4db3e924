/**
 * Acquires locks and wins elections. Each attempt has a lease of its own, and every way out revokes that lease or lets it
 * expire. So no failure can leave a key in the queue, not even a write that arrives late, and two callers in one process
 * exclude each other like any others. One watch tells a contender both when it is first and when its key is gone.
 */
import { assert, errorCodeOf, errorMessageOf, sleep } from '@flotilla/base';
import { prefixRange } from '@flotilla/store-client';
import type { Leadership, SessionOptions } from './api.ts';
import { type Connection, onAbort, retryPauseMs, throwIfStopped } from './connection.ts';
import { checkOptions, isOutage, isStoreError } from './errors.ts';
import type { Fence } from './fence.ts';
import { follow } from './follow.ts';
import { createRootKeys } from './keys.ts';
import { textCodec } from './keyspace.ts';
import { LockQueue } from './lock-queue.ts';
import type { Snapshot } from './pages.ts';
import { leaseOf, openSession } from './session.ts';

export interface Candidacy extends SessionOptions {
  readonly name: string;
  readonly value: string;
}

/** Waits for the lock. A contender that loses its lease while it waits joins the end of the queue again. */
export async function acquire(connection: Connection, candidacy: Candidacy): Promise<Leadership> {
  for (;;) {
    try {
      const lock = await contend(connection, candidacy, { waits: true });
      assert(lock !== undefined, 'a contender that waits gets the lock or fails');
      return lock;
    } catch (error) {
      if (!isOutage(error) && !isStoreError(error, 'ETCD_LOCK_LOST')) throw error;
    }
    await sleep(connection.clock, retryPauseMs, connection.closed, candidacy.signal);
  }
}

export function tryAcquire(connection: Connection, candidacy: Candidacy): Promise<Leadership | undefined> {
  return contend(connection, candidacy, { waits: false });
}

async function contend(
  connection: Connection,
  candidacy: Candidacy,
  { waits }: { readonly waits: boolean },
): Promise<Leadership | undefined> {
  throwIfStopped(connection, candidacy.signal);
  const queue = new LockQueue(candidacy.name);
  const value = textCodec.encode(candidacy.value);
  const { session, end } = await openSession(connection, candidacy, candidacy.name);
  const { signal } = session;
  const key = queue.prefix + session.leaseId;
  let createRevision: number | undefined;

  /** Reads the queue, and joins it the first time. */
  async function load(): Promise<Snapshot> {
    const join = createRevision === undefined ? [{ type: 'put', key, value, lease: leaseOf(session) } as const] : [];
    const read = { type: 'range', ...prefixRange(queue.prefix) } as const;
    const isNew = { key, target: 'createRevision', result: 'equal', operand: 0 } as const;
    const request = { compare: [isNew], success: [...join, read], failure: [read] };
    const { header, responses } = await connection.etcd.kv.txn(request, { signal, isRepeatable: true });
    const found = responses.at(-1);
    assert(found?.type === 'range', 'both branches end with the read');
    return { revision: header.revision, kvs: found.kvs };
  }

  /** Follows the queue until the session ends, and then throws the reason. Only the first `decide` counts. */
  async function track(decide: (fence: Fence | undefined) => void): Promise<void> {
    try {
      for await (const update of follow(connection, { prefix: queue.prefix, signal, noPut: true, load })) {
        queue.apply(update);
        const own = queue.get(key);
        createRevision ??= own?.createRevision;
        if (!own || own.createRevision !== createRevision) break;
        if (queue.first() === own) decide({ session, end, key, createRevision });
        else if (!waits) decide(undefined);
      }
      end('its key is gone');
    } catch (error) {
      end(errorMessageOf(error), error);
      if (errorCodeOf(error) !== 'ETCD_LEASE_NOT_FOUND') throw error;
    }
    signal.throwIfAborted();
  }

  const stopListening = onAbort(candidacy.signal, () => void session.release());
  try {
    const fence = await new Promise<Fence | undefined>((resolve, reject) => void track(resolve).catch(reject));
    session.signal.throwIfAborted();
    if (fence) return createLock(connection, fence);
    await session.release();
    return undefined;
  } catch (error) {
    // A canceled caller does not wait for the revocation, which takes long during an outage.
    void session.release();
    throwIfStopped(connection, candidacy.signal);
    throw error;
  } finally {
    stopListening();
  }
}

function createLock(connection: Connection, fence: Fence): Leadership {
  const { session } = fence;
  const keys = createRootKeys(connection, [fence]);
  const release = (): Promise<void> => session.release();
  return {
    ...keys,
    leaseId: session.leaseId,
    token: fence.createRevision,
    get signal() {
      return session.signal;
    },
    async proclaim(value, options) {
      checkOptions(options, ['signal']);
      await keys.put(fence.key, value, { ...options, session });
    },
    release,
    [Symbol.asyncDispose]: release,
  };
}
