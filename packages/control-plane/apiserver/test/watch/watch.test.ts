/**
 * Tests watches over REST: event order, selectors, bookmarks, streaming lists, Table events and expired
 * resourceVersions.
 */
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { type Json, startCluster } from '../support/cluster.ts';
import { configMap, configMaps, pod, pods } from '../support/objects.ts';

const cluster = await startCluster({ windowCapacity: 50 });
t.teardown(() => cluster.stop());
const client = cluster.client();

const said = ({ type, object }: Json): string => `${type} ${object.metadata.name}`;

async function take(stream: { next(): Promise<Json> }, count: number): Promise<Json[]> {
  const events: Json[] = [];
  while (events.length < count) events.push(await stream.next());
  return events;
}

t.test("a watch from a list's resourceVersion receives every later change exactly once and in order", async (t) => {
  await client.create(configMaps, configMap('before'));
  const { json } = await client.get(configMaps);
  const stream = client.watch(`${configMaps}?watch=true&resourceVersion=${json.metadata.resourceVersion}`);
  await client.create(configMaps, configMap('one'));
  await client.patch(`${configMaps}/one`, { data: { a: '1' } });
  await client.remove(`${configMaps}/one`);
  const events = await take(stream, 3);
  stream.stop();
  t.strictSame(events.map(said), ['ADDED one', 'MODIFIED one', 'DELETED one']);
  const versions = events.map(({ object }) => Number(object.metadata.resourceVersion));
  t.strictSame(
    versions,
    [...versions].sort((a, b) => a - b),
  );
  t.equal(events[2]?.object.data['a'], '1', 'the last state comes with the deletion');
  t.ok((versions[2] ?? 0) > (versions[1] ?? 0), 'at the version of the deletion');
});

t.test('a watch without a resourceVersion starts with ADDED events for the existing objects', async (t) => {
  const stream = client.watch(`${configMaps}?watch=1&fieldSelector=metadata.name%3Dbefore`);
  t.equal(said(await stream.next()), 'ADDED before');
  await client.patch(`${configMaps}/before`, { data: { b: '2' } });
  t.equal(said(await stream.next()), 'MODIFIED before');
  stream.stop();
});

t.test('the API server supports the legacy /api/v1/watch/ paths', async (t) => {
  const paths = ['configmaps?fieldSelector=metadata.name%3Dbefore', 'namespaces/default/configmaps/before'];
  for (const path of paths) {
    const stream = client.watch(`/api/v1/watch/${path}`);
    t.equal(said(await stream.next()), 'ADDED before');
    stream.stop();
  }
  t.equal((await client.remove('/api/v1/watch/namespaces/default/configmaps/before')).code, 405);
  t.equal((await client.get('/api/v1/watch/namespaces/default/pods/p/exec')).code, 404);
});

t.test('an object whose name contains a comma and an equals sign can be watched by its path', async (t) => {
  const roles = '/apis/rbac.authorization.k8s.io/v1/clusterroles';
  await client.create(roles, { metadata: { name: 'a=b,c' } });
  const stream = client.watch(`${roles}/a=b,c?watch=1`);
  t.equal(said(await stream.next()), 'ADDED a=b,c');
  stream.stop();
});

t.test('the query parameter watch=False, as the Python client sends it, results in a plain list', async (t) => {
  t.equal((await client.get(`${pods}?watch=False&timeoutSeconds=1`)).json.kind, 'PodList');
});

t.test('a watch reports ADDED or DELETED when an object starts or stops matching its label selector', async (t) => {
  const { json } = await client.get(configMaps);
  const stream = client.watch(
    `${configMaps}?watch=1&labelSelector=in%3Dyes&resourceVersion=${json.metadata.resourceVersion}`,
  );
  await client.create(configMaps, configMap('mover', {}, { in: 'no' }));
  await client.patch(`${configMaps}/mover`, { metadata: { labels: { in: 'yes' } } });
  await client.patch(`${configMaps}/mover`, { data: { a: '1' } });
  const left = await client.patch(`${configMaps}/mover`, { metadata: { labels: { in: 'no' } } });
  const events = await take(stream, 3);
  stream.stop();
  t.strictSame(events.map(said), ['ADDED mover', 'MODIFIED mover', 'DELETED mover']);
  t.equal(events[2]?.object.metadata.resourceVersion, left.json.metadata.resourceVersion);
  t.equal(events[2]?.object.metadata.labels['in'], 'yes', 'the last state that was selected');
});

t.test(
  'a watch with a field selector reports a pod once the field matches, and rejects an unsupported field',
  async (t) => {
    const stream = client.watch(`${pods}?watch=1&fieldSelector=spec.nodeName%3Dn1`);
    await client.create(pods, pod('p1'));
    await client.create(`${pods}/p1/binding`, { metadata: { name: 'p1' }, target: { name: 'n1' } });
    t.equal(said(await stream.next()), 'ADDED p1');
    stream.stop();
    const unknown = await client.get(`${pods}?watch=1&fieldSelector=spec.nonsense%3D1`);
    t.match(unknown.json, { code: 400, message: 'field label not supported: spec.nonsense' });
  },
);

t.test('a streaming list ends its initial events with a bookmark', async (t) => {
  const query = 'watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true';
  const stream = client.watch(`${configMaps}?${query}&fieldSelector=metadata.name%3Dbefore`);
  t.equal(said(await stream.next()), 'ADDED before');
  const bookmark = await stream.next();
  t.match(bookmark, {
    type: 'BOOKMARK',
    object: { kind: 'ConfigMap', metadata: { annotations: { 'k8s.io/initial-events-end': 'true' } } },
  });
  await client.patch(`${configMaps}/before`, { data: { c: '3' } });
  const { object } = await stream.next();
  t.ok(Number(object.metadata.resourceVersion) > Number(bookmark.object.metadata.resourceVersion));
  stream.stop();
  t.equal((await client.get(`${configMaps}?watch=1&sendInitialEvents=true`)).code, 422);
  t.equal((await client.get(`${configMaps}?watch=1&resourceVersionMatch=NotOlderThan&resourceVersion=1`)).code, 422);
  t.equal((await client.get(`${configMaps}?sendInitialEvents=true`)).code, 422);
});

t.test('a streaming list of Tables ends with a bookmark whose only row has the annotation', async (t) => {
  const query = 'watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true';
  const headers = { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' };
  for (const include of ['Metadata', 'None']) {
    const path = `${configMaps}?${query}&fieldSelector=metadata.name%3Dbefore&includeObject=${include}`;
    const stream = client.watch(path, { headers });
    t.equal((await stream.next()).type, 'ADDED');
    const { type, object } = await stream.next();
    stream.stop();
    const metadata = { annotations: { 'k8s.io/initial-events-end': 'true' } };
    t.same([type, object.rows.length, object.rows[0]?.cells.length], ['BOOKMARK', 1, 3]);
    t.has(object.rows[0]?.object, { kind: 'PartialObjectMetadata', metadata });
  }
});

t.test('a watch sends a bookmark before it ends at timeoutSeconds', async (t) => {
  const stream = client.watch(
    `${configMaps}?watch=1&resourceVersion=0&timeoutSeconds=1&allowWatchBookmarks=true&fieldSelector=metadata.name%3Dnone`,
  );
  const events: Json[] = [];
  for await (const event of stream) events.push(event);
  t.strictSame(
    events.map(({ type }) => type),
    ['BOOKMARK'],
  );
});

t.test('a watch from a resourceVersion that has left the watch cache gets a 410 Expired event', async (t) => {
  const { json } = await client.create(configMaps, configMap('spinner'));
  for (let turn = 0; turn < 60; turn++) await client.patch(`${configMaps}/spinner`, { data: { turn: String(turn) } });
  const { code, json: event } = await client.get(
    `${configMaps}?watch=1&resourceVersion=${json.metadata.resourceVersion}`,
  );
  t.equal(code, 200);
  const object = { code: 410, reason: 'Expired', message: /^too old resource version: \d+ \(\d+\)$/ };
  t.match(event, { type: 'ERROR', object });
});

t.test('a list or get in Table format returns column definitions and rows, and honors includeObject', async (t) => {
  const accept = 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json';
  const { json } = await client.send(configMaps, { headers: { accept } });
  t.match(json, { kind: 'Table', columnDefinitions: [{ name: 'Name' }, { name: 'Data' }, { name: 'Age' }] });
  t.match(json.rows[0]?.object, { kind: 'PartialObjectMetadata' });
  const single = await client.send(`${configMaps}/before?includeObject=None`, { headers: { accept } });
  t.equal(single.json.rows.length, 1);
  t.notOk('object' in (single.json.rows[0] ?? {}));
});

t.test('the Age column of a Table watch event is computed when the event is sent', async (t) => {
  await client.create(configMaps, configMap('aging'));
  const headers = { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' };
  const stream = client.watch(`${configMaps}?watch=1&fieldSelector=metadata.name%3Daging`, { headers });
  const nextAge = async (): Promise<unknown> => (await stream.next()).object.rows[0]?.cells[2];
  const first = await nextAge();
  await delay(1_100);
  await client.patch(`${configMaps}/aging`, { data: { a: 'b' } });
  t.not(await nextAge(), first);
  stream.stop();
});

t.test('a watch continues across a restart of the store', async (t) => {
  const { json } = await client.get(configMaps);
  const stream = client.watch(`${configMaps}?watch=1&resourceVersion=${json.metadata.resourceVersion}`);
  await client.create(configMaps, configMap('until'));
  t.equal(said(await stream.next()), 'ADDED until');
  await cluster.etcd.restart();
  const { code } = await client.create(configMaps, configMap('afterwards'));
  t.equal(code, 201);
  t.equal(said(await stream.next()), 'ADDED afterwards');
  stream.stop();
});

t.test('lists and watches by spec.nodeName include a pod from its binding until its deletion', async (t) => {
  const ofNode = (node: string): string => `${pods}?fieldSelector=spec.nodeName%3D${node}`;
  const listed = async (path: string) => (await client.get(path)).json.items.map(({ metadata }: Json) => metadata.name);
  await client.create(pods, pod('on-z', { nodeName: 'here' }));
  const stream = client.watch(`${ofNode('here')}&watch=1`);
  t.teardown(() => stream.stop());
  t.equal(said(await stream.next()), 'ADDED on-z');
  await client.create(pods, pod('on-b', { nodeName: 'there' }));
  await client.create(pods, pod('on-a'));
  t.ok((await listed(ofNode(''))).includes('on-a'));
  await client.create(`${pods}/on-a/binding`, { metadata: { name: 'on-a' }, target: { name: 'here' } });
  await client.patch(`${pods}/on-a`, { metadata: { labels: { changed: 'yes' } } });
  t.strictSame(await listed(ofNode('here')), ['on-a', 'on-z']);
  t.strictSame(await listed(`${ofNode('here')}&limit=1`), ['on-a']);
  t.strictSame(await listed(ofNode('here').replace('default', 'kube-system')), []);
  await client.remove(`${pods}/on-z?gracePeriodSeconds=0`);
  t.strictSame(await listed(ofNode('here')), ['on-a']);
  t.strictSame((await take(stream, 3)).map(said), ['ADDED on-a', 'MODIFIED on-a', 'DELETED on-z']);
});

t.test('objects that the watch cache has compressed can be read, listed, patched and deleted normally', async (t) => {
  const created: Json[] = [];
  for (let index = 100; index < 160; index++) {
    const { metadata, spec } = pod(`packed-${index}`) as Record<string, object>;
    const body = { metadata: { ...metadata, labels: { packed: 'yes' } }, spec: { ...spec, nodeName: 'packed' } };
    created.push((await client.create(pods, body)).json);
  }
  for (const query of ['labelSelector=packed', 'fieldSelector=spec.nodeName%3Dpacked']) {
    const { items } = (await client.get(`${pods}?${query}`)).json;
    t.same(
      items.map((item) => ({ ...item, apiVersion: 'v1', kind: 'Pod' })),
      created,
      query,
    );
  }
  t.same((await client.get(`${pods}/packed-101`)).json, created[1]);
  const stream = client.watch(`${pods}?watch=1&resourceVersion=${created.at(-1)?.metadata.resourceVersion}`);
  await client.patch(`${pods}/packed-101`, { metadata: { labels: { a: 'b' } } });
  await client.remove(`${pods}/packed-102?gracePeriodSeconds=0`);
  t.match(await take(stream, 2), [
    { type: 'MODIFIED', object: { spec: created[1]?.spec } },
    { object: { spec: created[2]?.spec } },
  ]);
  stream.stop();
  t.equal((await client.get(`${pods}?fieldSelector=spec.nodeName%3Dpacked`)).json.items.length, 59);
});
