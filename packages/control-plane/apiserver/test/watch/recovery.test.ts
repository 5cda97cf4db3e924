/** Tests how the API server recovers from store outages and lost store responses, and how it fills its watch cache. */
import { EventEmitter, once } from 'node:events';
import { silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { cuttable } from '../support/cut.ts';
import { configMap, configMaps, pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
const near = cluster.client();
const link = await cuttable(cluster.etcd.endpoint);
const far = cluster.client(
  cluster.admin,
  await cluster.another({ etcdServers: [link.endpoint], requestTimeoutMs: 1_000 }),
);
t.teardown(async () => {
  await cluster.stop();
  await link.close();
  store.close();
});

/**
 * Sends a GET to the API server `far`, and retries on 504. `far` reaches the store through a proxy that the test can
 * break. That server has a short request timeout so that a broken connection to the store shows quickly, and on a busy
 * machine even a healthy request can time out.
 */
async function farPatiently(path: string): Promise<Response> {
  for (;;) {
    const answer = await far.get(path);
    if (answer.code !== 504) return answer;
  }
}

t.test(
  'an API server reloads its watch cache and closes its watches if the store has compacted changes that the server missed',
  async (t) => {
    await near.create(configMaps, configMap('stays'));
    await near.create(configMaps, configMap('goes'));
    const { json: before } = await farPatiently(configMaps);
    t.strictSame(
      before.items.map(({ metadata }) => metadata.name),
      ['goes', 'stays'],
    );
    const version = before.metadata.resourceVersion;
    const stream = far.watch(`${configMaps}?watch=1&resourceVersion=${version}`);
    await near.create(configMaps, configMap('seen'));
    t.equal((await stream.next()).object.metadata.name, 'seen');

    link.cut();
    await near.remove(`${configMaps}/goes`);
    const { json: last } = await near.create(configMaps, configMap('comes'));
    await store.kv.compact({ revision: Number(last.metadata.resourceVersion) });
    const unreachable = await far.get(configMaps);
    t.ok(unreachable.code >= 500, 'a list that must be new is not answered from the old');
    t.strictSame(
      (await far.get(`${configMaps}?resourceVersion=0`)).json.items.map(({ metadata }) => metadata.name),
      ['goes', 'seen', 'stays'],
      'one that may be old is',
    );
    link.mend();

    await t.rejects(stream.next(), /ended/, 'the watch that missed something ends');
    const { json: after } = await farPatiently(configMaps);
    t.strictSame(
      after.items.map(({ metadata }) => metadata.name),
      ['comes', 'seen', 'stays'],
    );
    const resumed = await farPatiently(`${configMaps}?watch=1&resourceVersion=${version}`);
    t.equal(resumed.json.object.code, 410, 'and a client that resumes it is told to list again');
  },
);

t.test('the API server reports the true outcome of a write whose response from the store was lost', async (t) => {
  const key = '/registry/configmaps/default/lost';
  const present = async () => (await store.kv.range({ key })).kvs[0];
  const through = cluster.client(cluster.admin, await cluster.another({ etcdServers: [link.endpoint] }));
  /**
   * Sends a write, drops the store's response to it, and then restores the connection to the store so that the API
   * server can determine the outcome.
   */
  const loseAnswer = async (send: () => Promise<Response>): Promise<Response> => {
    // These requests warm the caches that the write reads, so that the only lost response is that of the write's
    // transaction.
    for (const path of ['/api/v1/namespaces', configMaps]) await through.get(path);
    t.equal((await through.create(`${configMaps}?dryRun=All`, configMap('tried'))).code, 201);
    const before = (await present())?.modRevision;
    link.mute();
    const answer = send();
    await until(async () => (await present())?.modRevision !== before);
    link.cut();
    link.mend();
    return answer;
  };

  const created = await loseAnswer(() => through.create(configMaps, configMap('lost', { a: '1' })));
  t.equal(created.code, 201, created.text);
  t.equal(created.json.metadata.resourceVersion, String((await present())?.modRevision));
  const patched = await loseAnswer(() => through.patch(`${configMaps}/lost`, { data: { a: '2' } }));
  t.match(patched, { code: 200, json: { data: { a: '2' } } }, patched.text);
  t.equal(patched.json.metadata.resourceVersion, String((await present())?.modRevision));
  const removed = await loseAnswer(() => through.remove(`${configMaps}/lost`));
  t.match(removed, { code: 200, json: { status: 'Success' } }, removed.text);
});

t.test('an API server that starts before its store is reachable waits for the store', async (t) => {
  link.cut();
  const starting = cluster.another({ etcdServers: [link.endpoint] });
  let hasStarted = false;
  const marked = starting.then(() => {
    hasStarted = true;
  });
  await near.get('/readyz');
  t.notOk(hasStarted);
  link.mend();
  await marked;
  t.equal((await cluster.client(cluster.admin, await starting).get('/readyz')).text, 'ok');
});

t.test('an abort signal cancels the startup of an API server that is waiting for its store', async (t) => {
  const controller = new AbortController();
  const starting = cluster.another({ etcdServers: ['http://127.0.0.1:1'], signal: controller.signal });
  controller.abort();
  await t.rejects(starting, /abort/i);
});

t.test('a request fails with 504 after the time given in its timeout parameter', async (t) => {
  const body = { method: 'POST', body: configMap('hurried') };
  t.match(await near.send(`${configMaps}?timeout=soon`, body), { code: 400, text: 'invalid timeout' });
  t.equal((await near.send(`${configMaps}?timeout=1m`, body)).code, 201);
  // Without the timeout, the server would wait several seconds for this future resourceVersion and then reject it as
  // too large.
  const ahead = await near.get(`${configMaps}?resourceVersion=999999999&timeout=10ms`);
  t.match(ahead, { code: 504, text: 'within the allotted timeout' });
});

t.test('a starting API server loads every page of pods into its cache before any client requests them', async (t) => {
  const { json: model } = await near.create(pods, pod('model'));
  const names = Array.from({ length: 2_100 }, (_, index) => `p-${1_000 + index}`);
  const put = (name: string, value: string) => store.kv.put({ key: `/registry/pods/many/${name}`, value });
  const putPod = (name: string) => put(name, JSON.stringify({ ...model, metadata: { name, namespace: 'many' } }));
  // On a busy machine, the last of 2,100 concurrent calls would miss their deadline.
  for (let first = 0; first < names.length; first += 100)
    await Promise.all(names.slice(first, first + 100).map(putPod));
  await put('the-last', 'undecodable');

  const log = new EventEmitter();
  const [server] = await Promise.all([
    cluster.another({ logger: { ...silentLogger, error: (message) => void log.emit(message) } }),
    once(log, 'failed to decode a stored value'),
  ]);
  await store.kv.deleteRange({ key: '/registry/pods/many/the-last' });
  const { json } = await cluster.client(cluster.admin, server).get('/api/v1/namespaces/many/pods');
  t.equal(json.items.map(({ metadata }) => metadata.name).join(), names.join());
});

t.test(
  'a watch that resumes from compressed events in the watch cache receives the objects exactly as they were written',
  async (t) => {
    const small = cluster.client(cluster.admin, await cluster.another({ windowCapacity: 40 }));
    const path = '/api/v1/namespaces/packed/configmaps';
    await small.create('/api/v1/namespaces', { metadata: { name: 'packed' } });
    const start = (await small.get(path)).json.metadata.resourceVersion;
    const written: unknown[] = [];
    const names = Array.from({ length: 15 }, (_, index) => `c-${index}`);
    for (const name of names) written.push((await small.create(path, configMap(name))).json);
    for (const name of names) {
      const body = { ...configMap(name), data: { changed: name } };
      written.push((await small.send(`${path}/${name}`, { method: 'PUT', body })).json);
    }
    const stream = small.watch(`${path}?watch=1&resourceVersion=${start}`);
    t.teardown(() => stream.stop());
    for (const object of written) t.same((await stream.next()).object, object);
  },
);
