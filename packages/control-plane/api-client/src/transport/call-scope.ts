/**
 * The calls in flight on one connection. Each call gets a signal that is aborted by its caller's signal, its timeout or
 * the connection's end. The listeners are removed when the call is over. (`AbortSignal.any` keeps growing on signals
 * that live as long as a process.)
 */
import { startTimer } from '@flotilla/base';

export interface OpenCall {
  readonly signal: AbortSignal;
  /** Call this when the call is over, whatever its result. */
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
    enter({ signal, timeoutMs }) {
      const call = new AbortController();
      const abort = (): void => call.abort(signal?.reason);
      if (closed || signal?.aborted === true) abort();
      signal?.addEventListener('abort', abort, { once: true });
      const timer = timeoutMs === undefined ? undefined : startTimer(timeoutMs, abort);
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
