/** Reports the outcome and the duration of each call but a watch, as those of the same request over REST. */
import { ApiError } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Transport } from './transport.ts';

export type CallObserver = (call: {
  /** The HTTP method. */
  readonly method: string;
  /** The HTTP status; undefined if there was no response. A success is 201 for a create, and else 200. */
  readonly code: number | undefined;
  readonly seconds: number;
}) => void;

export function observedTransport(transport: Transport, onCall: CallObserver, clock: Clock): Transport {
  const report = (method: string, startedMs: number, code: number | undefined): void =>
    onCall({ method, code, seconds: (clock.monotonicMs() - startedMs) / 1000 });
  const observed = async <T>(method: string, call: () => Promise<T>): Promise<T> => {
    const startedMs = clock.monotonicMs();
    try {
      const response = await call();
      report(method, startedMs, method === 'POST' ? 201 : 200);
      return response;
    } catch (error) {
      report(method, startedMs, statusCodeOf(error));
      throw error;
    }
  };
  const { createMany } = transport;
  return {
    ...transport,
    get: (ref, options) => observed('GET', () => transport.get(ref, options)),
    list: (ref, options) => observed('GET', () => transport.list(ref, options)),
    create: (ref, object, options) => observed('POST', () => transport.create(ref, object, options)),
    ...(createMany && {
      async createMany(creations, options) {
        const startedMs = clock.monotonicMs();
        const outcomes = await createMany(creations, options).catch((error: unknown) => {
          report('POST', startedMs, statusCodeOf(error));
          throw error;
        });
        for (const one of outcomes)
          report('POST', startedMs, one.status === 'rejected' ? statusCodeOf(one.reason) : 201);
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
