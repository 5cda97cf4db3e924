/**
 * Aggregated APIs (`custom.metrics.k8s.io`, …) are served only over REST. A gRPC call for an unknown resource is
 * therefore retried over a REST connection, which is opened lazily. With `fallsBack`, all calls take that connection once the
 * server has shown that it has no gRPC API.
 */
import { ApiError } from '@flotilla/api';
import { isNotFound, isUnimplemented } from './errors.ts';
import { type Transport, postOver, writeAlone } from './transport.ts';

export function aggregatedTransport(
  transport: Transport,
  openRest: () => Transport,
  { fallsBack = false } = {},
): Transport {
  let opened: Transport | undefined;
  const rest = (): Transport => (opened ??= openRest());
  let isRestOnly = false;
  const needsRest = (error: unknown): boolean => {
    if (!fallsBack || !isUnimplemented(error)) return isUnknownResource(error);
    isRestOnly = true;
    return true;
  };
  const either = async <T>(call: (by: Transport) => Promise<T>): Promise<T> => {
    try {
      if (!isRestOnly) return await call(transport);
    } catch (error) {
      if (!needsRest(error)) throw error;
    }
    return await call(rest());
  };
  return {
    ...transport,
    protocol: () => (isRestOnly ? 'rest' : transport.protocol()),
    discover: (options) => either((by) => by.discover(options)),
    get: (ref, options) => either((by) => by.get(ref, options)),
    list: (ref, options) => either((by) => by.list(ref, options)),
    async *watch(ref, options) {
      const first = isRestOnly ? rest() : transport;
      try {
        yield* first.watch(ref, options);
      } catch (error) {
        // An unknown resource has delivered no events, so the retry over REST repeats none.
        if (first !== transport || !needsRest(error)) throw error;
        yield* rest().watch(ref, options);
      }
    },
    create: (ref, object, options) => either((by) => by.create(ref, object, options)),
    ...(transport.writeMany && {
      writeMany: (writes, call) =>
        either((by) => by.writeMany?.(writes, call) ?? Promise.allSettled(writes.map((one) => writeAlone(by, one)))),
    }),
    update: (ref, object, options) => either((by) => by.update(ref, object, options)),
    patch: (ref, patch, options) => either((by) => by.patch(ref, patch, options)),
    delete: (ref, body, options) => either((by) => by.delete(ref, body, options)),
    post: (path, body, options) => postOver(rest(), path, body, options),
    close() {
      transport.close();
      opened?.close();
    },
  };
}

/** A NotFound for a missing object names the object. One for an unknown resource names nothing. */
function isUnknownResource(error: unknown): error is ApiError {
  if (!isNotFound(error)) return false;
  const { name, kind } = error.status.details ?? {};
  return name === undefined && kind === undefined;
}
