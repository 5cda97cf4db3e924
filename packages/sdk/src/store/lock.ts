/**
 * Acquires locks and wins elections. Each attempt has a lease of its own, and every way out revokes that lease or lets it
 * expire. So no failure can leave a key in the queue, not even a write that arrives late, and two callers in one process
 * exclude each other like any others.
 */
import { errorCodeOf, errorMessageOf, retry } from '@flotilla/base';
import type { Leadership, Lock, SessionOptions } from './api.ts';
import { type Connection, onAbort, retryPauseMs, throwIfStopped } from './connection.ts';
import { type Place, joinQueue, waitUntilFirst } from './contender.ts';
import { checkOptions, isOutage, isStoreError, prefixOfName } from './errors.ts';
import type { LeasedFence } from './fence.ts';
import { untilDeleted } from './follow.ts';
import { createRootKeys } from './keys.ts';
import { textCodec } from './keyspace.ts';
import { openSession } from './session.ts';

export interface Candidacy extends SessionOptions {
  readonly name: string;
  readonly value: string;
}

/** A holder starts to watch its own key after this time, so that a short hold costs no watch. Its writes check the key. */
const unwatchedMs = 25;

/**
 * Waits for the lock. A contender that loses its lease while it waits joins the end of the queue again.
 * @param exchange trades the lock for another key of the same session, which is then held instead
 */
export function acquire(
  connection: Connection,
  candidacy: Candidacy,
  exchange: (lock: LeasedFence) => LeasedFence | Promise<LeasedFence> = (lock) => lock,
): Promise<LeasedFence> {
  const attempt = (): Promise<LeasedFence> =>
    contend(connection, candidacy, async (place) => {
      await waitUntilFirst(connection, place);
      return await exchange(place.own);
    });
  return retry(attempt, {
    clock: connection.clock,
    backoff: retryPauseMs,
    wakeSignals: [connection.closed, candidacy.signal],
    retries: (error) => isOutage(error) || isStoreError(error, 'ETCD_LOCK_LOST'),
  });
}

export function tryAcquire(connection: Connection, candidacy: Candidacy): Promise<LeasedFence | undefined> {
  return contend(connection, candidacy, ({ own, ahead }) => Promise.resolve(ahead ? undefined : own));
}

async function contend<Held extends LeasedFence | undefined>(
  connection: Connection,
  candidacy: Candidacy,
  proceed: (place: Place) => Promise<Held>,
): Promise<Held> {
  throwIfStopped(connection, candidacy.signal);
  const entry = { prefix: prefixOfName(candidacy.name), value: textCodec.encode(candidacy.value) };
  const open = await openSession(connection, candidacy, candidacy.name);
  const { session } = open;
  const stopListening = onAbort(candidacy.signal, () => void session.release());
  try {
    const held = await proceed(await joinQueue(connection, open, entry));
    session.signal.throwIfAborted();
    if (held) watchOwnKey(connection, held);
    else await session.release();
    return held;
  } catch (error) {
    if (errorCodeOf(error) === 'ETCD_LEASE_NOT_FOUND') open.end(errorMessageOf(error), error);
    const failure: unknown = session.signal.reason ?? error;
    // A canceled caller does not wait for the revocation, which takes long during an outage.
    void session.release();
    throwIfStopped(connection, candidacy.signal);
    throw failure;
  } finally {
    stopListening();
  }
}

function watchOwnKey(connection: Connection, held: LeasedFence): void {
  const { signal } = held.session;
  const timer = connection.clock.after(unwatchedMs, () => {
    untilDeleted(connection, held, signal).then(
      () => held.end('its key is gone'),
      (error: unknown) => held.end(errorMessageOf(error), error),
    );
  });
  onAbort(signal, () => timer.cancel());
}

export function createLock(connection: Connection, fence: LeasedFence): Leadership {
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

/** Runs `work` and releases the lock. @throws StoreError `ETCD_LOCK_LOST` if the lock ended first */
export async function whileHeld<R>(lock: Lock, work: (lock: Lock) => R | Promise<R>): Promise<R> {
  try {
    const result = await work(lock);
    lock.signal.throwIfAborted();
    return result;
  } finally {
    await lock.release();
  }
}
