/** The state that all objects of one client share. */
import type { Clock } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import type { Session } from './api.ts';
import { storeError } from './errors.ts';

export interface Connection {
  readonly etcd: EtcdClient;
  readonly clock: Clock;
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
