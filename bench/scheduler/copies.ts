/**
 * Quickly creates many objects that differ in little more than their names. One model object goes through a dry-run
 * create, in which the API server applies defaults, admission and managed fields. Copies of the result are written
 * directly to the store, which is ten times faster than one API request per object.
 */
import { randomUUID } from 'node:crypto';
import type { Kind, KubeObject } from '@flotilla/api';
import { type ApiClient, keyOf } from '@flotilla/api-client';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';

export interface Clients {
  readonly client: ApiClient;
  readonly store: EtcdClient;
}

export interface Series<T> {
  /**
   * Builds the model object with a placeholder name. In each copy, every occurrence of the placeholder is replaced with
   * the copy's name.
   */
  readonly model: (name: string) => T;
  readonly names: readonly string[];
  /** Customizes an individual copy beyond its name and UID. */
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
    // Include a list request in each batch as backpressure: it waits until the API server's watch cache has all earlier
    // copies. If the cache fell far behind, all requests to the API server would time out.
    const writes: Promise<unknown>[] = [client.resource(kind).list({ limit: 1 })];
    for (let at = first; at < Math.min(names.length, first + copiesAheadMax); at += copiesPerTransaction) {
      writes.push(store.kv.txn({ compare: [], success: puts(at) }));
    }
    await Promise.all(writes);
  }
}

/** Deletes, directly in the store, all objects of a kind whose `namespace/name` starts with `prefix`. */
export async function removeCopies<T extends KubeObject>(
  { store }: Clients,
  kind: Kind<T>,
  prefix: string,
): Promise<void> {
  await store.kv.deleteRange(prefixRange(kind.resource.storagePrefix + prefix));
}

/** Returns `count` names of the form `prefix-0`, `prefix-1`, …, with the numbers starting at `first`. */
export const numbered = (prefix: string, count: number, first = 0): readonly string[] =>
  Array.from({ length: count }, (_none, i) => `${prefix}-${first + i}`);
