/** Tests that a large collection is read in slices and at the client's pace, in every form in which it can be asked for. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import { encodeProtobuf } from '@flotilla/api';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { parseJson, startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { countParses } from '../support/turns.ts';
import { defineHosts, hostsAt } from '../support/versioned-definition.ts';

const count = 2000;
/** The longest slice has room for 160 parses, and the step that ends it adds those of one group. */
const parsesInTurnMax = 300;
const mark = 'a-listed-object';
const events = '/api/v1/namespaces/default/events';
const converted = '/apis/events.k8s.io/v1/namespaces/default/events';
const protobuf = 'application/vnd.kubernetes.protobuf';
const table = 'application/json;as=Table;v=v1;g=meta.k8s.io';
const asMetadata = ';as=PartialObjectMetadataList;v=v1;g=meta.k8s.io';

const cluster = await startCluster();
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
const grpc = grpcClient(cluster, cluster.admin);
t.teardown(() => (store.close(), grpc.close(), cluster.stop()));
const client = cluster.client();

const names = Array.from({ length: count }, (_, index) => `object-${String(index).padStart(4, '0')}`);

async function storeObjects(
  prefix: string,
  fields: object,
  { namespace = 'default', bytes = 4000 } = {},
): Promise<void> {
  // The protobuf encoder parses only strings with escapes, so the line feed lets its work be counted too.
  const annotations = { [mark]: `${mark}\n`.padEnd(bytes, 'x') };
  for (let first = 0; first < count; first += 25) {
    const success = names.slice(first, first + 25).map((name) => {
      const value = JSON.stringify({ ...fields, metadata: { name, namespace, annotations } });
      return { type: 'put', key: `${prefix}${namespace}/${name}`, value } as const;
    });
    await store.kv.txn({ compare: [], success });
  }
}

const event = { apiVersion: 'v1', kind: 'Event', involvedObject: { kind: 'Pod', name: 'web' } };
await storeObjects('/registry/events/', event);
const read = (path: string, accept: string, headers = {}) => client.send(path, { headers: { accept, ...headers } });
const namesIn = (items: readonly { readonly metadata: { readonly name: string } }[]) =>
  items.map(({ metadata }) => metadata.name);

async function inSlices<T>(test: Pick<typeof t, 'ok'>, run: () => Promise<T>): Promise<T> {
  const { result, total, mostInTurn } = await countParses(mark, run);
  test.ok(total >= count && mostInTurn <= parsesInTurnMax, `${mostInTurn} of ${total} objects were parsed in one turn`);
  return result;
}

t.test('the first list of a kind loads the watch cache in slices', async (t) => {
  const { json } = await inSlices(t, () => client.get(`${events}?resourceVersion=0`));
  t.strictSame(namesIn(json.items), names);
});

t.test('a JSON list parses no cached object, whatever the order of its fields', async (t) => {
  await client.create(events, {
    metadata: { name: 'untyped', annotations: { [mark]: '' } },
    involvedObject: { namespace: 'default' },
  });
  t.teardown(() => client.remove(`${events}/untyped`));
  await client.get(events);
  const { result, total } = await countParses(mark, () => read(events, 'application/yaml'));
  t.same([result.text.includes('"untyped"'), total], [true, 0]);
});

for (const path of [events, converted]) {
  t.test(`a protobuf list of ${path} is encoded in slices, to the same bytes as in one piece`, async (t) => {
    const { bytes } = await inSlices(t, () => read(path, protobuf));
    t.ok(bytes.equals(encodeProtobuf((await client.get(path)).json)));
  });
}

t.test('a list of metadata is encoded in slices, in JSON and in protobuf', async (t) => {
  const { json } = await inSlices(t, () => read(events, `application/json${asMetadata}`));
  t.match(json, { kind: 'PartialObjectMetadataList', items: [{ kind: 'PartialObjectMetadata' }] });
  t.strictSame(namesIn(json.items), names);
  t.ok((await inSlices(t, () => read(events, protobuf + asMetadata))).bytes.equals(encodeProtobuf(json)));
});

t.test('a Table is encoded in slices, and compressed as it is sent', async (t) => {
  const { bytes } = await inSlices(t, () => read(events, table, { 'accept-encoding': 'gzip' }));
  t.strictSame(namesIn(parseJson(gunzipSync(bytes)).rows.map(({ object }) => object)), names);
});

t.test('a list in another version is converted in slices, for JSON, YAML and gRPC', async (t) => {
  const { json, text } = await inSlices(t, () => client.get(converted));
  t.strictSame(namesIn(json.items), names);
  t.match(json, { apiVersion: 'events.k8s.io/v1', items: [{ regarding: { name: 'web' } }] });
  t.ok((await inSlices(t, () => read(converted, 'application/yaml'))).text === text);
  const ref = { group: 'events.k8s.io', version: 'v1', resource: 'events', namespace: 'default' };
  const { items, resource_version } = await inSlices(t, () => grpc.resources.List({ ref }));
  t.strictSame(
    items.map(parseJson),
    json.items.map((item) => ({ ...item, apiVersion: 'events.k8s.io/v1', kind: 'Event' })),
  );
  t.equal(resource_version, json.metadata.resourceVersion);
});

t.test('custom resources are converted in slices', async (t) => {
  await defineHosts(client, { group: 'lists.example.com', stored: 'v1' });
  await storeObjects('/registry/lists.example.com/hosts/', { apiVersion: 'lists.example.com/v1', kind: 'Host' });
  await client.get(hostsAt('lists.example.com/v1'));
  const { json } = await inSlices(t, () => client.get(hostsAt('lists.example.com/v2')));
  t.strictSame(namesIn(json.items), names);
  t.match(json.items.at(-1), { apiVersion: 'lists.example.com/v2' });
});

t.test('ten lists at once share one slice in each turn', async (t) => {
  await inSlices(t, () => Promise.all(Array.from({ length: 10 }, () => read(`${events}?includeObject=None`, table))));
});

t.test('the initial events of ten watches share one slice in each turn', async (t) => {
  const watch = async (): Promise<void> => {
    const stream = client.watch(`${events}?watch=1&includeObject=None`, { headers: { accept: table } });
    for (let seen = 0; seen < count; seen++) await stream.next();
    stream.stop();
  };
  await inSlices(t, () => Promise.all(Array.from({ length: 10 }, watch)));
});

t.test('deletecollection sends the deleted objects as a stream, like a list', async (t) => {
  const { json, headers } = await client.remove(`${converted}?dryRun=All&limit=200`);
  t.strictSame(namesIn(json.items), names.slice(0, 200));
  t.match(json.items[0], { regarding: { name: 'web' } });
  t.equal(headers['transfer-encoding'], 'chunked');
});

t.test('a list at a past revision reads only the objects that have changed since', async (t) => {
  const before = await client.get(events);
  await client.patch(`${events}/${names[5]}`, { message: 'changed' });
  await client.remove(`${events}/${names[1500]}`);
  await client.get(`${events}?limit=1`);
  const path = `${events}?resourceVersion=${before.json.metadata.resourceVersion}&resourceVersionMatch=Exact`;
  const { result, total } = await countParses(mark, () => read(path, 'application/yaml'));
  t.ok(result.text === before.text);
  t.equal(total, 2);
});

t.test('a Table is encoded only as far as its client has read', async (t) => {
  // The 64 MB exceed what the kernel buffers for a connection.
  await storeObjects('/registry/events/', event, { namespace: 'large', bytes: 32_000 });
  const path = '/api/v1/namespaces/large/events';
  await client.get(`${path}?limit=1`);
  const { total } = await countParses(mark, async () => {
    const options = { ca: cluster.authority.ca, servername: 'localhost', ...cluster.admin, headers: { accept: table } };
    const [response] = (await once(get(`https://${cluster.server.address}${path}`, options), 'response')) as [
      IncomingMessage,
    ];
    for (let turn = 0; turn < 2 * count; turn++) await nextTurn();
    response.destroy();
  });
  t.ok(total > 0 && total < count / 2, `${total} objects were parsed`);
});
