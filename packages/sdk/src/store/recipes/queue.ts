/** Implements `WorkQueue` on the keys of `queue-keys.ts`. */
import { prefixRange } from '@flotilla/store-client';
import type { Cancelable, Transaction } from '../api.ts';
import type { Connection } from '../connection.ts';
import { checkOptions, prefixOfName } from '../errors.ts';
import { createRootKeys } from '../keys.ts';
import { jsonCodec } from '../keyspace.ts';
import type { WorkQueue } from './api.ts';
import { type Marker, createItemId } from './queue-keys.ts';
import { runWorker } from './worker.ts';

export function createQueue<T>(connection: Connection, name: string, parse?: (value: unknown) => T): WorkQueue<T> {
  const prefix = prefixOfName(name);
  const root = createRootKeys(connection);
  const itemSpace = { connection, prefix: `${prefix}items/`, codec: jsonCodec(parse), fences: [] };
  const items = root.json(itemSpace.prefix);
  const [waiting, failed] = [root.json<Marker>(`${prefix}waiting/`), root.json<Marker>(`${prefix}failed/`)];

  function addIn(transaction: Transaction<unknown>, value: T): string {
    const id = createItemId(connection);
    transaction.in(items).put(id, value);
    transaction.in(waiting).put(id, { attempts: 0 });
    return id;
  }

  const takeFailed = (id: string, options: Cancelable | undefined, finish: (tx: Transaction<Marker>) => void) =>
    failed.transact(async (tx) => {
      if (!(await tx.get(id))) return false;
      tx.delete(id);
      finish(tx);
      return true;
    }, options);

  return {
    add: (value, options) => root.transact((tx) => addIn(tx, value), options),
    addIn,
    work: (handle, options = {}) => runWorker({ connection, prefix, items: itemSpace }, handle, options),
    async counts(options) {
      checkOptions(options, ['signal']);
      const success = ['waiting', 'claimed', 'failed'].map(
        (state) => ({ type: 'range', ...prefixRange(`${prefix}${state}/`), countOnly: true }) as const,
      );
      const { responses } = await connection.etcd.kv.txn({ success }, { ...options, isRepeatable: true });
      const counts = responses.map((one) => (one.type === 'range' ? one.count : 0));
      return { waiting: counts[0] ?? 0, claimed: counts[1] ?? 0, failed: counts[2] ?? 0 };
    },
    async *failed(options) {
      checkOptions(options, ['signal']);
      for await (const { key: id, value: marker } of failed.list(options)) {
        const value = await items.get(id, options);
        if (value !== undefined) yield { id, value, attempts: marker.attempts, error: marker.error ?? '' };
      }
    },
    retry: (id, options) => takeFailed(id, options, (tx) => tx.in(waiting).put(id, { attempts: 0 })),
    discard: (id, options) => takeFailed(id, options, (tx) => tx.in(items).delete(id)),
  };
}
