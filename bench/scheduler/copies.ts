/**
 * Many objects that differ in little but their names. The API server completes one model in a dry run: defaults, admission, managed
 * fields. Its copies go straight into the store, which takes a tenth of the time of one request for each.
 */
import { randomUUID } from 'node:crypto';
import type { Kind, KubeObject } from '@flotilla/api';
import { type ApiClient, keyOf } from '@flotilla/api-client';
import { type EtcdClient, prefixRange } from '@flotilla/etcd-client';

export interface Clients {
  readonly client: ApiClient;
  readonly store: EtcdClient;
}

export interface Series<T> {
  /** Makes the model. A copy has its own name wherever the model has the given one. */
  readonly model: (name: string) => T;
  readonly names: readonly string[];
  /** Gives a copy whatever else is its own. */
  readonly adjust?: (copy: T, index: number) => T;
}

const modelName = 'name-of-the-model';
const copiesPerTransaction = 100;
const copiesAheadMax = 1_000;

export async function storeCopies<T extends KubeObject>(
  { client, store }: Clients,
  kind: Kind<T>,
  { model, names, adjust = (copy) => copy }: Series<T>,
): Promise<void> {
  const completed = await client.resource(kind).create(model(modelName), { dryRun: true });
  const { resourceVersion: _, uid = '', ...metadata } = completed.metadata;
  const text = JSON.stringify({ ...completed, metadata: { ...metadata, uid } });
  const put = (name: string, index: number) => {
    const copy = adjust(JSON.parse(text.replaceAll(modelName, name).replace(uid, randomUUID())) as T, index);
    return { type: 'put', key: kind.resource.storagePrefix + keyOf(copy), value: JSON.stringify(copy) } as const;
  };
  for (let first = 0; first < names.length; first += copiesPerTransaction) {
    const success = names.slice(first, first + copiesPerTransaction).map((name, i) => put(name, first + i));
    // A list waits until the API server's cache has all copies so far. A server that is far behind would answer nobody in time.
    if (first % copiesAheadMax === 0) await client.resource(kind).list({ limit: 1 });
    await store.kv.txn({ compare: [], success });
  }
}

/** @param prefix of `namespace/name` */
export async function removeCopies<T extends KubeObject>(
  { store }: Clients,
  kind: Kind<T>,
  prefix: string,
): Promise<void> {
  await store.kv.deleteRange(prefixRange(kind.resource.storagePrefix + prefix));
}

/** `prefix-0`, `prefix-1`, … */
export const numbered = (prefix: string, count: number, first = 0): readonly string[] =>
  Array.from({ length: count }, (_none, i) => `${prefix}-${first + i}`);
