/**
 * A transport whose connection can be replaced while it is in use, in order to rotate the client certificate.
 *
 * Later calls use the new connection. The old connection is closed after its last response. That breaks its watches,
 * and their callers resume them as they do after any lost connection. This transport does not support elections,
 * because a leadership term ends with its connection.
 */
import { type Transport, postOver } from './transport.ts';

export interface ReplaceableTransport extends Transport {
  replace(next: Transport): void;
}

interface Connection {
  readonly transport: Transport;
  /** The number of calls in flight, excluding watches. */
  calls: number;
}

export function replaceableTransport(first: Transport): ReplaceableTransport {
  let current: Connection = { transport: first, calls: 0 };
  /** Connections that have been replaced but still have calls in flight. */
  const old = new Set<Connection>();

  const leave = (used: Connection): void => {
    used.calls--;
    if (used.calls === 0 && old.delete(used)) used.transport.close();
  };
  const call = async <T>(send: (transport: Transport) => Promise<T>): Promise<T> => {
    const used = current;
    used.calls++;
    try {
      return await send(used.transport);
    } finally {
      leave(used);
    }
  };

  return {
    protocol: () => current.transport.protocol(),
    discover: (options) => call((transport) => transport.discover(options)),
    get: (ref, options) => call((transport) => transport.get(ref, options)),
    list: (ref, options) => call((transport) => transport.list(ref, options)),
    watch: (ref, options) => current.transport.watch(ref, options),
    create: (ref, object, options) => call((transport) => transport.create(ref, object, options)),
    update: (ref, object, options) => call((transport) => transport.update(ref, object, options)),
    patch: (ref, patch, options) => call((transport) => transport.patch(ref, patch, options)),
    delete: (ref, body, options) => call((transport) => transport.delete(ref, body, options)),
    async *post(path, body, options) {
      const used = current;
      used.calls++;
      try {
        yield* postOver(used.transport, path, body, options);
      } finally {
        leave(used);
      }
    },
    replace(next) {
      const before = current;
      current = { transport: next, calls: 0 };
      if (before.calls === 0) before.transport.close();
      else old.add(before);
    },
    close() {
      for (const { transport } of [current, ...old]) transport.close();
      old.clear();
    },
  };
}
