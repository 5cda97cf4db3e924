/** A watch cache of ConfigMaps without a store. The test applies its changes. */
import { configMaps } from '@flotilla/api';
import { createManualClock, seededRandomness, silentLogger } from '@flotilla/base';
import type { EtcdClient, KeyValue } from '@flotilla/store-client';
import type { Test } from 'tap';
import { KindCache } from '../../dist/cache/kind-cache.js';
import { ClientMemory } from '../../dist/request/client-memory.js';

export interface Put {
  readonly name: string;
  readonly namespace?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly bytes?: number;
}

export async function openFedCache(
  t: Test,
  { memoryBytes = 2 ** 30, windowCapacity = 10_000, queue = { capacity: Infinity, maxBytes: Infinity } } = {},
) {
  const { resource } = configMaps;
  const clock = createManualClock();
  const memory = new ClientMemory(clock, memoryBytes);
  const range = () => Promise.resolve({ header: { revision: 1 }, kvs: [], more: false });
  const storeWatch = {
    revision: 1,
    standing: Promise.resolve(),
    subscribe: () => () => undefined,
    reached: () => Promise.resolve(true),
  };
  const cache = new KindCache({
    resource,
    client: { kv: { range } } as unknown as EtcdClient,
    storeWatch,
    logger: silentLogger,
    clock,
    randomness: seededRandomness(1),
    memory,
    window: { capacity: windowCapacity, maxBytes: Infinity, maxAgeMs: Infinity },
    queue,
  });
  t.teardown(() => cache.close());
  await cache.ready();
  /** Applies the puts as one revision. */
  const commit = (...puts: readonly Put[]): void => {
    const revision = ++storeWatch.revision;
    cache.onChanges(
      puts.map(({ name, namespace = 'default', labels, bytes = 0 }) => {
        const key = `${resource.storagePrefix}${namespace}/${name}`;
        const object = {
          apiVersion: 'v1',
          kind: 'ConfigMap',
          metadata: { namespace, name, labels },
          data: { text: 'x'.repeat(bytes) },
        };
        const kv = { key: Buffer.from(key), value: Buffer.from(JSON.stringify(object)), modRevision: revision };
        return { type: 'put', key, revision, kv: kv as Partial<KeyValue> as KeyValue };
      }),
    );
  };
  return { cache, clock, memory, commit, prefix: resource.storagePrefix };
}
