/**
 * Tracks the calls in flight on one connection. Each call gets a signal that is aborted when the caller aborts, the
 * call times out, or the connection is closed. The abort listeners are removed when the call ends. `AbortSignal.any` is
 * not used, because it leaks memory on signals that live as long as the process.
 */
import { startTimer } from '@flotilla/base';

export interface OpenCall {
  readonly signal: AbortSignal;
  /**
   * Releases the call's timer and listeners. It must be invoked when the call has ended, whether it succeeded or
   * failed.
   */
  leave(): void;
}

export interface CallScope {
  enter(options: { readonly signal?: AbortSignal | undefined; readonly timeoutMs?: number | undefined }): OpenCall;
  /** Aborts all calls, including future ones. */
  close(): void;
}

export function createCallScope(): CallScope {
  const calls = new Set<AbortController>();
  let closed = false;

  return {
    enter({ signal, timeoutMs = Infinity }) {
      const call = new AbortController();
      const abort = (): void => call.abort(signal?.reason);
      if (closed || signal?.aborted === true) abort();
      signal?.addEventListener('abort', abort, { once: true });
      const timer = timeoutMs === Infinity ? undefined : startTimer(timeoutMs, abort);
      calls.add(call);
      return {
        signal: call.signal,
        leave() {
          timer?.cancel();
          signal?.removeEventListener('abort', abort);
          calls.delete(call);
        },
      };
    },
    close() {
      closed = true;
      for (const call of calls) call.abort();
    },
  };
}
