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
  { model, names, adjust }: Series<T>,
): Promise<void> {
  const completed = await client.resource(kind).create(model(modelName), { dryRun: true });
  const { resourceVersion: _, uid = '', ...metadata } = completed.metadata;
  const text = JSON.stringify({ ...completed, metadata: { ...metadata, uid } });
  const put = (name: string, index: number) => {
    const value = text.replaceAll(modelName, name).replace(uid, randomUUID());
    const adjusted = adjust?.(JSON.parse(value) as T, index);
    const key = kind.resource.storagePrefix + (adjusted ? keyOf(adjusted) : keyOf(completed).replace(modelName, name));
    return { type: 'put', key, value: adjusted ? JSON.stringify(adjusted) : value } as const;
  };
  const puts = (first: number) =>
    names.slice(first, first + copiesPerTransaction).map((name, i) => put(name, first + i));
  for (let first = 0; first < names.length; first += copiesAheadMax) {
    // A list waits until the API server's cache has all copies so far. A server that is far behind would answer nobody in time.
    const writes: Promise<unknown>[] = [client.resource(kind).list({ limit: 1 })];
    for (let at = first; at < Math.min(names.length, first + copiesAheadMax); at += copiesPerTransaction) {
      writes.push(store.kv.txn({ compare: [], success: puts(at) }));
    }
    await Promise.all(writes);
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
