/**
 * Tests watches that start at an old resourceVersion: on a newly started API server, and at versions older than the
 * watch cache retains.
 */
import { EventEmitter, once } from 'node:events';
import { silentLogger, systemClock } from '@flotilla/base';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { type Json, type RestClient, startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const steady = cluster.client();

const versionNow = async (): Promise<string> => (await steady.get(configMaps)).json.metadata.resourceVersion;

/** Watches ConfigMaps and returns all events up to and including the first event for the ConfigMap `name`. */
async function eventsUntil(client: RestClient, query: string, name: string): Promise<Json[]> {
  const stream = client.watch(`${configMaps}?watch=1&${query}`);
  const events: Json[] = [];
  while (events.at(-1)?.object.metadata.name !== name) events.push(await stream.next());
  stream.stop();
  return events;
}

t.test('a watch resumes on a restarted API server without losing or repeating events', async (t) => {
  const first = await cluster.another();
  const before = cluster
    .client(cluster.admin, first)
    .watch(`${configMaps}?watch=1&resourceVersion=${await versionNow()}`);
  await steady.create(configMaps, configMap('goes', { last: 'state' }, { app: 'a' }));
  await steady.create(configMaps, configMap('moves', {}, { app: 'a' }));
  t.equal((await before.next()).object.metadata.name, 'goes');
  const { object } = await before.next();
  const seen = object.metadata.resourceVersion;
  await first.close();

  await steady.remove(`${configMaps}/goes`);
  await steady.patch(`${configMaps}/moves`, { metadata: { labels: { app: 'b' } } });
  await steady.create(configMaps, configMap('comes', {}, { app: 'a' }));
  let isWriting = true;
  const writing = (async (): Promise<void> => {
    for (let turn = 0; isWriting; turn++) await steady.patch(`${configMaps}/comes`, { data: { turn: String(turn) } });
    await steady.create(configMaps, configMap('end', {}, { app: 'a' }));
  })();

  const second = cluster.client(cluster.admin, await cluster.another());
  for (const query of ['', 'labelSelector=app%3Da&']) {
    const from = `${query}resourceVersion=${seen}`;
    const resumed = eventsUntil(second, from, 'end');
    const unbroken = eventsUntil(steady, from, 'end');
    // The writer keeps running briefly after the watches start, so that they also receive some live events.
    if (isWriting) await second.get(configMaps);
    isWriting = false;
    const told = await resumed;
    t.strictSame(told, await unbroken, 'it tells what a server tells that was there all the time');
    t.match(told.slice(0, 2), [
      { type: 'DELETED', object: { metadata: { name: 'goes' }, data: { last: 'state' } } },
      { type: query === '' ? 'MODIFIED' : 'DELETED', object: { metadata: { name: 'moves' } } },
    ]);
  }
  await writing;
});

t.test(
  'after its cache warm-up, an API server can resume a watch of a kind that no client has requested yet, even if the store was compacted',
  async (t) => {
    const log = new EventEmitter();
    const warmedUp = once(log, 'finished warming up the watch caches');
    const logger = { ...silentLogger, info: (message: string) => void log.emit(message) };
    const unused = await cluster.another({ cacheWarmUpDelayMs: 0, logger });
    await warmedUp;
    const start = await versionNow();
    const limitRanges = '/api/v1/namespaces/default/limitranges';
    await steady.create(limitRanges, { metadata: { name: 'missed' }, spec: { limits: [] } });
    const { json } = await steady.create(configMaps, configMap('later'));
    const version = json.metadata.resourceVersion;
    const client = cluster.client(cluster.admin, unused);
    await client.get(`${configMaps}?resourceVersion=${version}`);
    // The watch must resume from the cache alone, because a large cluster's store history is too long to read.
    // Compacting the history enforces that here.
    const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
    await store.kv.compact({ revision: Number(version) });
    store.close();
    const stream = client.watch(`${limitRanges}?watch=1&resourceVersion=${start}`);
    t.match(await stream.next(), { type: 'ADDED', object: { metadata: { name: 'missed' } } });
    stream.stop();
  },
);

t.test('the watch cache drops old events when they exceed its byte limit', async (t) => {
  const narrow = cluster.client(cluster.admin, await cluster.another({ windowMaxBytes: 100_000 }));
  await steady.create(configMaps, configMap('large'));
  const start = (await narrow.get(configMaps)).json.metadata.resourceVersion;
  const grow = (turn: number) => steady.patch(`${configMaps}/large`, { data: { a: `${turn}`.padEnd(10_000) } });
  for (let turn = 0; turn < 15; turn++) await grow(turn);
  const recent = await versionNow();
  await grow(15);
  await steady.create(configMaps, configMap('after-large'));
  t.equal((await eventsUntil(narrow, `resourceVersion=${recent}`, 'after-large')).length, 2);
  t.equal((await narrow.get(`${configMaps}?watch=1&resourceVersion=${start}`)).json.object.code, 410);
});

t.test('the watch cache drops events that exceed its maximum age', async (t) => {
  let laterMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs };
  const client = cluster.client(cluster.admin, await cluster.another({ clock }));
  const start = await versionNow();
  await steady.create(configMaps, configMap('old'));
  t.equal((await eventsUntil(client, `resourceVersion=${start}`, 'old')).length, 1);
  const { json } = await steady.create(configMaps, configMap('young'));
  const version = json.metadata.resourceVersion;
  await client.get(`${configMaps}?resourceVersion=${version}`);
  // After this compaction, the old changes exist only in the watch cache's event window.
  const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
  await store.kv.compact({ revision: Number(version) });
  store.close();
  t.equal((await eventsUntil(client, `resourceVersion=${start}`, 'young')).length, 2);

  laterMs = 3_600_000;
  const next = await steady.create(configMaps, configMap('new'));
  await client.get(`${configMaps}?resourceVersion=${next.json.metadata.resourceVersion}`);
  t.equal((await client.get(`${configMaps}?watch=1&resourceVersion=${start}`)).json.object.code, 410);
});
