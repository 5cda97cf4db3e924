/** Tests loads of the watch cache that fail or are interrupted. The test answers each of the cache's list requests. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { configMaps } from '@flotilla/api';
import { createManualClock, seededRandomness, silentLogger } from '@flotilla/base';
import type { EtcdClient, KeyValue } from '@flotilla/store-client';
import t, { type Test } from 'tap';
import { KindCache } from '../../dist/cache/kind-cache.js';
import type { StoreChange } from '../../dist/cache/store-watch.js';
import { ClientMemory } from '../../dist/request/client-memory.js';

const { resource } = configMaps;
const keyOf = (name: string): string => `${resource.storagePrefix}default/${name}`;

function stored(name: string, modRevision: number): KeyValue {
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'default', name } };
  const kv = { key: Buffer.from(keyOf(name)), value: Buffer.from(JSON.stringify(object)), modRevision };
  return kv as Partial<KeyValue> as KeyValue;
}

function put(name: string, revision: number): StoreChange {
  return { type: 'put', key: keyOf(name), revision, kv: stored(name, revision) };
}

function openCache(t: Test) {
  const clock = createManualClock();
  /** The list requests that have no answer yet, oldest first. */
  const requests: { resolve(response: object): void; reject(error: Error): void }[] = [];
  const range = () => new Promise((resolve, reject) => requests.push({ resolve, reject }));
  const cache = new KindCache({
    resource,
    client: { kv: { range } } as unknown as EtcdClient,
    storeWatch: {
      revision: 0,
      standing: Promise.resolve(),
      subscribe: () => () => undefined,
      reached: () => Promise.resolve(true),
    },
    logger: silentLogger,
    clock,
    randomness: seededRandomness(1),
    window: { capacity: 100, maxBytes: 1 << 20, maxAgeMs: 60_000 },
    memory: new ClientMemory(clock),
    queue: { capacity: 100, maxBytes: 1 << 20 },
  });
  t.teardown(() => cache.close());
  const settle = async (how: (request: (typeof requests)[number]) => void): Promise<void> => {
    await nextTurn();
    const request = requests.shift();
    if (!request) throw new Error('the cache has not asked for a list');
    how(request);
    await nextTurn();
  };
  return {
    cache,
    clock,
    requests,
    answer: (revision: number, kvs: readonly KeyValue[]) =>
      settle(({ resolve }) => resolve({ header: { revision }, kvs, more: false })),
    fail: () => settle(({ reject }) => reject(new Error('the store does not answer'))),
    keys: () => cache.list('', () => true).map(({ key }) => key),
  };
}

t.test('a watch cache that misses changes during its load lists again, and only then becomes ready', async (t) => {
  const { cache, answer, keys } = openCache(t);
  const ready = cache.ready();
  await nextTurn();
  cache.onLost();
  await answer(2, [stored('deleted-meanwhile', 2)]);
  t.notOk(cache.isReady);
  cache.onChanges([put('later', 11)]);
  await answer(10, [stored('created-meanwhile', 5)]);
  await ready;
  t.strictSame(keys(), ['created-meanwhile', 'later'].map(keyOf));
});

t.test('a watch cache whose reload fails tries again without waiting for a reader', async (t) => {
  const { cache, clock, answer, fail, keys } = openCache(t);
  await Promise.all([cache.ready(), answer(2, [stored('deleted-meanwhile', 2)])]);
  cache.onLost();
  await fail();
  t.notOk(cache.isReady);
  await clock.advance(1_000);
  await answer(10, []);
  t.ok(cache.isReady);
  t.strictSame(keys(), []);
});

t.test('a watch cache does not buffer the changes that arrive between a failed load and the next load', async (t) => {
  const { cache, answer, fail, keys } = openCache(t);
  await Promise.all([t.rejects(cache.ready(), /does not answer/), fail()]);
  // A real store would include this change in the next list. Here the list omits it, to show that the cache did not
  // buffer the change.
  cache.onChanges([put('dropped', 11)]);
  await Promise.all([cache.ready(), answer(10, [])]);
  t.strictSame(keys(), []);
});

t.test('loadWithRetries repeats a failed load until the watch cache is closed', async (t) => {
  const { cache, clock, requests, fail } = openCache(t);
  const loading = cache.loadWithRetries();
  await fail();
  await clock.advance(1_000);
  await fail();
  cache.close();
  await loading;
  t.equal(requests.length, 0);
});
