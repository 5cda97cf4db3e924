/** Waits, at the store, for the first sign that a namespace may have to be ended. It reads no values, because they may be encrypted. */
import { namespaces } from '@flotilla/api';
import { type EtcdClient, prefixRange } from '@flotilla/etcd-client';

/**
 * Resolves when a namespace has been written more than once, which is true of every namespace that is being deleted.
 * Rejects when the signal is aborted.
 */
export async function untilNamespaceChanges(store: EtcdClient, signal: AbortSignal): Promise<void> {
  const range = prefixRange(namespaces.resource.storagePrefix);
  const { header, kvs } = await store.kv.range({ ...range, keysOnly: true }, { signal });
  if (kvs.some(({ version }) => version > 1)) return;
  for await (const batch of store.watch({ ...range, startRevision: header.revision + 1, signal })) {
    if (batch.type === 'events' && batch.events.some(({ kv }) => kv.version > 1)) return;
  }
  signal.throwIfAborted();
}
