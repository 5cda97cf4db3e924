/**
 * Aggregated APIs (`custom.metrics.k8s.io`, …) are served only over REST. A gRPC call for an unknown resource is
 * therefore retried over a REST connection, which is opened lazily.
 */
import { ApiError } from '@flotilla/api';
import { isNotFound } from './errors.ts';
import type { Transport } from './transport.ts';

export function aggregatedTransport(transport: Transport, openRest: () => Transport): Transport {
  let opened: Transport | undefined;
  const rest = (): Transport => (opened ??= openRest());
  const either = async <T>(call: (by: Transport) => Promise<T>): Promise<T> => {
    try {
      return await call(transport);
    } catch (error) {
      if (!isUnknownResource(error)) throw error;
      return await call(rest());
    }
  };
  return {
    ...transport,
    get: (ref, options) => either((by) => by.get(ref, options)),
    list: (ref, options) => either((by) => by.list(ref, options)),
    async *watch(ref, options) {
      try {
        yield* transport.watch(ref, options);
      } catch (error) {
        // An unknown resource has delivered no events, so the retry over REST repeats none.
        if (!isUnknownResource(error)) throw error;
        yield* rest().watch(ref, options);
      }
    },
    create: (ref, object, options) => either((by) => by.create(ref, object, options)),
    update: (ref, object, options) => either((by) => by.update(ref, object, options)),
    patch: (ref, patch, options) => either((by) => by.patch(ref, patch, options)),
    delete: (ref, body, options) => either((by) => by.delete(ref, body, options)),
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
