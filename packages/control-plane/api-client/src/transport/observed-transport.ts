/**
 * Wraps a transport to report the outcome and the duration of every call except watches. A gRPC call is reported with
 * the HTTP method and status that the same request would have over REST.
 */
import { ApiError } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Transport } from './transport.ts';

export type CallObserver = (call: {
  /** The HTTP method. */
  readonly method: string;
  /**
   * The HTTP status code, or undefined if there was no response. A success is reported as 201 for a create, and as 200
   * otherwise.
   */
  readonly code: number | undefined;
  readonly seconds: number;
}) => void;

const methods = { create: 'POST', update: 'PUT', patch: 'PATCH', delete: 'DELETE' };
const successOf = (method: string): number => (method === 'POST' ? 201 : 200);

export function observedTransport(transport: Transport, onCall: CallObserver, clock: Clock): Transport {
  const report = (method: string, startedMs: number, code: number | undefined): void =>
    onCall({ method, code, seconds: (clock.monotonicMs() - startedMs) / 1000 });
  const observed = async <T>(method: string, call: () => Promise<T>): Promise<T> => {
    const startedMs = clock.monotonicMs();
    try {
      const response = await call();
      report(method, startedMs, successOf(method));
      return response;
    } catch (error) {
      report(method, startedMs, statusCodeOf(error));
      throw error;
    }
  };
  const { writeMany } = transport;
  return {
    ...transport,
    get: (ref, options) => observed('GET', () => transport.get(ref, options)),
    list: (ref, options) => observed('GET', () => transport.list(ref, options)),
    create: (ref, object, options) => observed('POST', () => transport.create(ref, object, options)),
    ...(writeMany && {
      async writeMany(writes, options) {
        const startedMs = clock.monotonicMs();
        const method = methods[writes[0]?.verb ?? 'create'];
        const outcomes = await writeMany(writes, options).catch((error: unknown) => {
          report(method, startedMs, statusCodeOf(error));
          throw error;
        });
        for (const one of outcomes)
          report(method, startedMs, one.status === 'rejected' ? statusCodeOf(one.reason) : successOf(method));
        return outcomes;
      },
    }),
    update: (ref, object, options) => observed('PUT', () => transport.update(ref, object, options)),
    patch: (ref, patch, options) => observed('PATCH', () => transport.patch(ref, patch, options)),
    delete: (ref, body, options) => observed('DELETE', () => transport.delete(ref, body, options)),
  };
}

function statusCodeOf(error: unknown): number | undefined {
  return error instanceof ApiError ? error.code : undefined;
}
