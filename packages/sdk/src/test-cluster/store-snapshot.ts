/**
 * All objects of a cluster at one moment, and the way back to it. A restore is one transaction that writes what
 * differs: watchers see ordinary changes, and resource versions go on rising. Node heartbeats, leases of leaders and
 * events stay as they are: they describe the present.
 */
import { decodeUtf8 } from '@flotilla/base';
import { type EtcdClient, type KeyValue, type Operation, prefixRange } from '@flotilla/etcd-client';

const objects = prefixRange('/registry/');
const ofThePresent = /^[/]registry[/](events[/]|leases[/]kube-)/;

/** Key → value, both as the store has them. */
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
