/**
 * Adds a REST fallback to the gRPC transport. Aggregated APIs (`custom.metrics.k8s.io`, …) are served only over REST,
 * so a gRPC call that fails because the resource is unknown is retried over a REST connection, which is opened lazily.
 * With `fallsBack`, all calls switch to REST once the server turns out to have no gRPC API.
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
        // A watch on an unknown resource fails before it delivers any event, so retrying it over REST cannot duplicate
        // events.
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

/**
 * Returns true if a NotFound error means that the resource type is unknown. A NotFound for a missing object has the
 * object's name or kind in its details, and a NotFound for an unknown resource has neither.
 */
function isUnknownResource(error: unknown): error is ApiError {
  if (!isNotFound(error)) return false;
  const { name, kind } = error.status.details ?? {};
  return name === undefined && kind === undefined;
}
