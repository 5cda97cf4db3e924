/**
 * Takes a snapshot of all API objects in the store of a test cluster, and restores it. A restore is one transaction
 * that writes only the differences, so watchers see ordinary changes and resource versions keep increasing. Node
 * heartbeats, leader election Leases and Events are neither saved nor restored, because they describe the running
 * cluster.
 */
import { decodeUtf8 } from '@flotilla/base';
import { type EtcdClient, type KeyValue, type Operation, prefixRange } from '@flotilla/store-client';

const objects = prefixRange('/registry/');
const ofThePresent = /^[/]registry[/](events[/]|leases[/]kube-)/;

/** The saved objects: a map from store key to the raw stored value. */
export type StoreSnapshot = ReadonlyMap<string, Uint8Array>;

export async function takeSnapshot({ kv }: EtcdClient): Promise<StoreSnapshot> {
  return new Map((await currentObjects({ kv })).map(({ key, value }) => [decodeUtf8(key), value]));
}

export async function restoreSnapshot({ kv }: EtcdClient, snapshot: StoreSnapshot): Promise<void> {
  const current = new Map((await currentObjects({ kv })).map(({ key, value }) => [decodeUtf8(key), value]));
  const gone = [...current.keys()].filter((key) => !snapshot.has(key));
  const changed = [...snapshot].filter(([key, value]) => {
    const now = current.get(key);
    return now === undefined || Buffer.compare(now, value) !== 0;
  });
  const success: readonly Operation[] = [
    ...gone.map((key) => ({ type: 'deleteRange', key }) as const),
    ...changed.map(([key, value]) => ({ type: 'put', key, value }) as const),
  ];
  if (success.length > 0) await kv.txn({ success });
}

async function currentObjects({ kv }: Pick<EtcdClient, 'kv'>): Promise<readonly KeyValue[]> {
  const { kvs } = await kv.range(objects);
  return kvs.filter(({ key }) => !ofThePresent.test(decodeUtf8(key)));
}
