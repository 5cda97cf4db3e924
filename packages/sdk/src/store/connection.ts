/** The state that all objects of one client share. */
import { type Clock, type Logger, retry } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import type { Session } from './api.ts';
import type { Connectivity } from './connectivity.ts';
import { isOutage, isStoreError, storeError } from './errors.ts';

export interface Connection {
  readonly etcd: EtcdClient;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly connectivity: Connectivity;
  readonly timeoutMs: number;
  /** Aborted with `ETCD_CLOSED` when the client begins to close. */
  readonly closed: AbortSignal;
  /** The sessions that are live or being revoked. */
  readonly sessions: Set<Session>;
}

/** The pause before a lock, an election or a view tries again after an outage. */
export const retryPauseMs = 200;

/** @throws StoreError `ETCD_CLOSED` or `ETCD_CANCELLED` */
export function throwIfStopped({ closed }: Connection, signal: AbortSignal | undefined): void {
  closed.throwIfAborted();
  if (signal?.aborted === true) throw storeError('ETCD_CANCELLED', 'the wait was canceled', signal.reason);
}

/** Calls `listener` when `signal` is aborted, or at once if it already is. Returns a function that stops listening. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted === true) listener();
  signal?.addEventListener('abort', listener, { once: true });
  return () => signal?.removeEventListener('abort', listener);
}

/**
 * Repeats `attempt` while it fails with an outage or an unknown outcome, so it must be safe to apply twice.
 * @throws the reason of `signal` once that is aborted
 */
export function throughOutages<R>(
  { clock, closed }: Connection,
  signal: AbortSignal,
  attempt: () => Promise<R>,
): Promise<R> {
  const unlessStopped = async (): Promise<R> => {
    for (const stop of [closed, signal]) stop.throwIfAborted();
    return await attempt().catch((error: unknown) => {
      signal.throwIfAborted();
      throw error;
    });
  };
  const retries = (error: unknown): boolean =>
    error !== closed.reason &&
    error !== signal.reason &&
    (isOutage(error) || isStoreError(error, 'ETCD_UNKNOWN_OUTCOME'));
  return retry(unlessStopped, { clock, wakeSignals: [closed, signal], backoff: retryPauseMs, retries });
}

/** Returns a function that gives each client its own result of `create`. */
export function perConnection<T>(create: () => T): (connection: Connection) => T {
  const states = new WeakMap<Connection, T>();
  return (connection) => {
    const state = states.get(connection) ?? create();
    states.set(connection, state);
    return state;
  };
}
