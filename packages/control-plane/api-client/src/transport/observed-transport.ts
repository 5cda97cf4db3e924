/**
 * Wraps a transport to report the outcome and the duration of every call except watches. A gRPC call is reported with
 * the HTTP method and status that the same request would have over REST.
 */
import { ApiError } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { ResourceRef, Transport, Write } from './transport.ts';

export type CallObserver = (call: {
  /** The HTTP method. */
  readonly method: string;
  readonly ref: ResourceRef;
  readonly dryRun?: boolean | undefined;
  /**
   * The HTTP status code, or undefined if there was no response. A success is reported as 201 for a create, and as 200
   * otherwise.
   */
  readonly code: number | undefined;
  readonly seconds: number;
  /** The error of a call that failed. */
  readonly error?: unknown;
}) => void;

type Request = Pick<Parameters<CallObserver>[0], 'method' | 'ref' | 'dryRun'>;

const methods = { create: 'POST', update: 'PUT', patch: 'PATCH', delete: 'DELETE' };
const successOf = (method: string): number => (method === 'POST' ? 201 : 200);
const toRequest = ({ verb, ref, options }: Omit<Write, 'body'>): Request => ({
  method: methods[verb],
  ref,
  dryRun: options.dryRun,
});

export function observedTransport(transport: Transport, onCall: CallObserver, clock: Clock): Transport {
  const report = ({ method, ref, dryRun }: Request, startedMs: number, error?: unknown): void => {
    const code = error === undefined ? successOf(method) : statusCodeOf(error);
    onCall({ method, ref, dryRun, code, error, seconds: (clock.monotonicMs() - startedMs) / 1000 });
  };
  const observed = async <T>(request: Request, call: () => Promise<T>): Promise<T> => {
    const startedMs = clock.monotonicMs();
    try {
      const response = await call();
      report(request, startedMs);
      return response;
    } catch (error) {
      report(request, startedMs, error);
      throw error;
    }
  };
  const { writeMany } = transport;
  return {
    ...transport,
    get: (ref, options) => observed({ method: 'GET', ref }, () => transport.get(ref, options)),
    list: (ref, options) => observed({ method: 'GET', ref }, () => transport.list(ref, options)),
    create: (ref, object, options) =>
      observed(toRequest({ verb: 'create', ref, options }), () => transport.create(ref, object, options)),
    ...(writeMany && {
      async writeMany(writes, options) {
        const startedMs = clock.monotonicMs();
        const outcomes = await writeMany(writes, options).catch((error: unknown) => {
          if (writes[0]) report(toRequest(writes[0]), startedMs, error);
          throw error;
        });
        for (const [index, write] of writes.entries()) {
          const outcome = outcomes[index];
          report(toRequest(write), startedMs, outcome?.status === 'rejected' ? outcome.reason : undefined);
        }
        return outcomes;
      },
    }),
    update: (ref, object, options) =>
      observed(toRequest({ verb: 'update', ref, options }), () => transport.update(ref, object, options)),
    patch: (ref, patch, options) =>
      observed(toRequest({ verb: 'patch', ref, options }), () => transport.patch(ref, patch, options)),
    delete: (ref, body, options) =>
      observed(toRequest({ verb: 'delete', ref, options }), () => transport.delete(ref, body, options)),
  };
}

function statusCodeOf(error: unknown): number | undefined {
  return error instanceof ApiError ? error.code : undefined;
}
