/**
 * A session is a lease and a deadline on this process's clock. The deadline counts from when the last confirmed grant or
 * renewal was sent. The store starts counting later than that, so the holder gives up before the store can replace it.
 */
import { setMaxListeners } from 'node:events';
import type { Timer } from '@flotilla/base';
import type { Session, SessionOptions } from './api.ts';
import type { Connection } from './connection.ts';
import { checkPositiveInteger, storeError } from './errors.ts';

/** The rest of the TTL allows for late timers and clock drift, and gives the holder time to stop. */
const usableTtlFraction = 0.9;

export interface OpenSession {
  readonly session: Session;
  /** Ends the session. `reason` completes the sentence "the session has ended: …". */
  readonly end: (reason: string, cause?: unknown) => void;
}

/** Returns the lease of a live session. @throws the reason why the session has ended */
export function leaseOf(session: Session): bigint {
  session.signal.throwIfAborted();
  return BigInt(`0x${session.leaseId}`);
}

/** @param lockName the lock that the session exists for, if any, which its errors then name */
export async function openSession(
  connection: Connection,
  options: SessionOptions,
  lockName?: string,
): Promise<OpenSession> {
  const { etcd, clock, sessions } = connection;
  const { id, ttlMs, sentMs } = await grantLease(connection, options);
  connection.closed.throwIfAborted();
  const ended = new AbortController();
  setMaxListeners(0, ended.signal);
  let deadlineMs = 0;
  let timer: Timer | undefined;
  let revoked: Promise<unknown> | undefined;

  function end(reason: string, cause?: unknown): void {
    if (ended.signal.aborted) return;
    timer?.cancel();
    ended.abort(
      lockName === undefined
        ? storeError('ETCD_SESSION_LOST', `the session has ended: ${reason}`, cause)
        : storeError('ETCD_LOCK_LOST', `"${lockName}" is no longer held: ${reason}`, cause),
    );
    // A lost lease is not revoked until `release`, so that its holder keeps the rest of the TTL to stop its work.
    if (!revoked) sessions.delete(session);
  }

  const expire = (): void => end('the store did not confirm a renewal in time');

  function extend(fromMs: number): void {
    if (ended.signal.aborted) return;
    deadlineMs = fromMs + ttlMs * usableTtlFraction;
    timer?.cancel();
    timer = clock.after(Math.max(0, deadlineMs - clock.monotonicMs()), expire);
  }

  async function release(): Promise<void> {
    // The revocation starts after the signal's listeners have run. If it fails, the lease expires.
    revoked ??= Promise.allSettled([Promise.resolve().then(() => etcd.lease.revoke(id, { isRepeatable: true }))]);
    sessions.add(session);
    end('it was released');
    await revoked;
    sessions.delete(session);
  }

  const session: Session = {
    leaseId: id.toString(16),
    get signal() {
      // Code that has blocked the event loop runs on before the timer can fire.
      if (clock.monotonicMs() >= deadlineMs) expire();
      return ended.signal;
    },
    release,
    [Symbol.asyncDispose]: release,
  };
  sessions.add(session);
  extend(sentMs);
  const delayMs = Math.max(0, sentMs + ttlMs / 3 - clock.monotonicMs());
  const keeper = etcd.lease.keepAlive(id, { signal: ended.signal, delayMs, onRenewed: extend });
  void keeper.ended.then(() => end('its lease has expired or was revoked'));
  return { session, end };
}

async function grantLease({ etcd, clock }: Connection, { ttlSeconds = 15, signal }: SessionOptions) {
  checkPositiveInteger(ttlSeconds, 'ttlSeconds');
  const grant = async () => {
    const sentMs = clock.monotonicMs();
    // A repeated grant leaves at worst an empty lease, which expires.
    const lease = await etcd.lease.grant({ ttlSeconds }, { isRepeatable: true, ...(signal && { signal }) });
    return { id: lease.id, ttlMs: lease.ttlSeconds * 1000, sentMs };
  };
  const first = await grant();
  // A grant that had to wait for a failover may have too little of its TTL left for a renewal.
  return clock.monotonicMs() - first.sentMs < first.ttlMs / 2 ? first : await grant();
}
