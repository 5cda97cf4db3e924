/** Tests content negotiation: JSON, YAML and protobuf requests and responses, and response compression. */
import { request } from 'node:https';
import { gunzipSync } from 'node:zlib';
import { decodeProtobuf, encodeProtobuf } from '@flotilla/api';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { definition, definitions, untilCondition } from '../support/definitions.ts';
import { configMap, configMaps, deployment, deployments, pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const protobufType = 'application/vnd.kubernetes.protobuf';
const accept = (type: string) => ({ headers: { accept: type } });

t.test('the API server returns objects and lists as protobuf when the client asks for protobuf', async (t) => {
  await client.create(pods, pod('plain'));
  const read = await client.send(`${pods}/plain`, accept(protobufType));
  t.equal(read.headers['content-type'], protobufType);
  const { json } = await client.get(`${pods}/plain`);
  t.same(decodeProtobuf(read.bytes), json, 'the same object');
  const listed = await client.send(pods, accept(`${protobufType},application/json`));
  t.match(decodeProtobuf(listed.bytes), {
    kind: 'PodList',
    apiVersion: 'v1',
    items: [{ metadata: { name: 'plain' } }],
  });
});

t.test('the API server reads a URL that is as long as a large exec command makes it', async (t) => {
  t.equal((await client.send(`${pods}/absent?command=${'a'.repeat(60_000)}`, accept('application/json'))).code, 404);
});

t.test('the API server returns errors as protobuf to a client that accepts only protobuf', async (t) => {
  const { code, bytes } = await client.send(`${pods}/absent`, accept(protobufType));
  t.match([code, decodeProtobuf(bytes)], [404, { kind: 'Status', reason: 'NotFound' }]);
});

t.test('the data of a ControllerRevision is returned byte for byte as a Go client sent it', async (t) => {
  const revisions = '/apis/apps/v1/namespaces/default/controllerrevisions';
  const data = String.raw`{"command":"a \u0026\u0026 b \u003e c","labels":{"$patch":"x","10":"x","9":"x"}}`;
  await client.create(revisions, `{"metadata":{"name":"and"},"revision":1,"data":${data}}`);
  for (const path of [revisions, `${revisions}/and`]) {
    for (const type of [protobufType, 'application/json'])
      t.ok((await client.send(path, accept(type))).bytes.includes(data), `${path} as ${type}`);
  }
});

t.test('a write with an unsupported Accept header gets 406 and is not performed', async (t) => {
  const { code } = await client.send(configMaps, { method: 'POST', body: configMap('unseen'), ...accept('text/html') });
  t.equal(code, 406);
  t.equal((await client.get(`${configMaps}/unseen`)).code, 404);
});

t.test('the API server chooses the response type by the q-values of the Accept header', async (t) => {
  const typeFor = async (header: string) => (await client.send(pods, accept(header))).headers['content-type'];
  t.equal(await typeFor(`${protobufType};q=0.5,application/json`), 'application/json');
  t.equal(await typeFor('*/*;q=0.1,application/yaml'), 'application/yaml');
  t.equal(await typeFor(''), 'application/json');
});

t.test('deleting a collection returns a PartialObjectMetadataList if the Accept header asks for one', async (t) => {
  await client.create(configMaps, configMap('swept', {}, { swept: 'yes' }));
  const headers = accept('application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1');
  const { json } = await client.send(`${configMaps}?labelSelector=swept`, { method: 'DELETE', ...headers });
  t.match(json, { kind: 'PartialObjectMetadataList', items: [{ metadata: { name: 'swept' } }] });
});

t.test('an object can be created and deleted with protobuf requests and responses', async (t) => {
  const body = encodeProtobuf({ apiVersion: 'apps/v1', kind: 'Deployment', ...deployment('binary') });
  const created = await sendBytes('POST', deployments, protobufType, body);
  t.equal(created.code, 201);
  t.match(decodeProtobuf(created.bytes), { kind: 'Deployment', metadata: { name: 'binary' }, spec: { replicas: 1 } });
  const removed = await client.send(`${deployments}/binary`, { method: 'DELETE', ...accept(protobufType) });
  t.match(decodeProtobuf(removed.bytes), { kind: 'Status', status: 'Success' });
});

t.test('a protobuf watch sends one length-prefixed frame per event', async (t) => {
  const path = `${configMaps}?watch=1&timeoutSeconds=1&fieldSelector=metadata.name%3Dframed`;
  await client.create(configMaps, configMap('framed', { a: '1' }));
  const { headers, bytes } = await client.send(path, accept(`${protobufType};stream=watch`));
  t.equal(headers['content-type'], `${protobufType};stream=watch`);
  const length = bytes.readUInt32BE(0);
  t.equal(bytes.length, 4 + length);
  const start = bytes.indexOf('k8s\0');
  t.match(decodeProtobuf(bytes.subarray(start)), { kind: 'ConfigMap', metadata: { name: 'framed' }, data: { a: '1' } });
});

t.test('concurrent watches receive the same event, each in the encoding that it requested', async (t) => {
  await client.create(configMaps, configMap('shared', { a: '1' }));
  const path = `${configMaps}?watch=1&timeoutSeconds=1&fieldSelector=metadata.name%3Dshared`;
  const metadataOnly = ';as=PartialObjectMetadata;g=meta.k8s.io;v=v1';
  const watch = async (type: string, query = ''): Promise<Buffer> =>
    (await client.send(`${path}${query}`, accept(type))).bytes;
  const [whole, again, partial, partialJson, marked] = await Promise.all([
    watch(protobufType),
    watch(protobufType),
    watch(`${protobufType}${metadataOnly}`),
    watch(`application/json${metadataOnly}`),
    watch(`${protobufType}${metadataOnly}`, '&allowWatchBookmarks=true'),
  ]);
  const objectOf = (frame: Buffer): unknown => decodeProtobuf(frame.subarray(frame.indexOf('k8s\0')));
  t.match(objectOf(whole), { kind: 'ConfigMap', data: { a: '1' } });
  t.same(again, whole);
  const described = { kind: 'PartialObjectMetadata', metadata: { name: 'shared' }, data: undefined };
  t.match(objectOf(partial), described);
  t.match(JSON.parse(partialJson.toString()), { type: 'ADDED', object: described });
  const bookmark = marked.subarray(4 + marked.readUInt32BE(0));
  t.ok(bookmark.includes('BOOKMARK'));
  t.match(objectOf(bookmark), { kind: 'PartialObjectMetadata', metadata: { resourceVersion: /^\d+$/u } });
});

t.test('a PartialObjectMetadataList is available as protobuf, but a Table is not', async (t) => {
  const as = (kind: string): string => `${protobufType};as=${kind};g=meta.k8s.io;v=v1`;
  const partial = await client.send(configMaps, accept(as('PartialObjectMetadataList')));
  t.match(decodeProtobuf(partial.bytes), { kind: 'PartialObjectMetadataList' });
  t.equal((await client.send(configMaps, accept(as('Table')))).code, 406);
  const table = await client.send(configMaps, accept(`${as('Table')},application/json`));
  t.equal(table.headers['content-type'], 'application/json');
});

t.test('the API server accepts a YAML request body and rejects malformed YAML with 400', async (t) => {
  const body = 'apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: from-yaml\ndata:\n  a: b\n';
  const { code, json } = await client.send(configMaps, { method: 'POST', type: 'application/yaml', body });
  t.match({ code, json }, { code: 201, json: { data: { a: 'b' } } });
  const bad = await client.send(configMaps, { method: 'POST', type: 'application/yaml', body: 'a: [' });
  t.match({ code: bad.code, json: bad.json }, { code: 400, json: { reason: 'BadRequest' } });
});

t.test(
  'YAML request bodies are parsed as in Kubernetes, with octal numbers, yes as a boolean and merge keys',
  async (t) => {
    const volumes = '[{name: v, secret: {secretName: s, defaultMode: 0644, optional: yes}}]';
    const containers = '[&first {name: a, image: none}, {<<: *first, name: b}]';
    const body = `{metadata: {name: old-yaml}, spec: {volumes: ${volumes}, containers: ${containers}}}`;
    const { json } = await client.send(`${pods}?dryRun=All`, { method: 'POST', type: 'application/yaml', body });
    t.match(json.spec, {
      volumes: [{ secret: { defaultMode: 420, optional: true } }],
      containers: [{ name: 'a' }, { name: 'b', image: 'none' }],
    });
  },
);

t.test('YAML aliases in a request body are expanded, but not beyond the body size limit', async (t) => {
  const send = (body: string) => client.send(configMaps, { method: 'POST', type: 'application/yaml', body });
  const { code, json } = await send('metadata: {name: aliased}\ndata: {a: &text b, c: *text}\n');
  t.match({ code, json }, { code: 201, json: { data: { a: 'b', c: 'b' } } });
  const doubled = Array.from({ length: 40 }, (_, index) => `a${index + 1}: &a${index + 1} [*a${index}, *a${index}]\n`);
  t.match((await send(`a0: &a0 x\n${doubled.join('')}`)).json, {
    code: 400,
    message: /too large after its aliases are expanded/u,
  });
  const listAsKey = `a: &a ${'x'.repeat(100_000)}\n? [${'*a,'.repeat(10_000)}]\n: 1\n`;
  t.match(
    (await send(listAsKey)).json,
    { code: 400, message: /too large after its aliases are expanded/u },
    'a key of 1 GB',
  );
  t.match((await send('a: &a [*a]\n')).json, { code: 400, message: /exceeded max depth/u });
  t.match((await send('a: .inf\n')).json, { code: 400, message: /Infinity is not a JSON value/u });
});

t.test('the API server compresses large responses for clients that accept gzip', async (t) => {
  await client.create(configMaps, configMap('large', { text: 'x'.repeat(200_000) }));
  const plain = await client.get(`${configMaps}/large`);
  t.equal(plain.headers['content-encoding'], undefined);
  const small = await client.send(`${configMaps}/large`, { headers: { 'accept-encoding': 'gzip' } });
  t.equal(small.headers['content-encoding'], 'gzip');
  t.ok(small.bytes.length < plain.bytes.length / 50);
  t.equal(gunzipSync(small.bytes).toString(), plain.text);
  const other = await client.send(`${configMaps}/from-yaml`, { headers: { 'accept-encoding': 'gzip' } });
  t.equal(other.headers['content-encoding'], undefined, 'not worth it');
});

function sendBytes(method: string, path: string, type: string, body: Buffer): Promise<{ code: number; bytes: Buffer }> {
  const [host, port] = cluster.server.address.split(':');
  const headers = { 'content-type': type, accept: type, 'content-length': body.length };
  const tls = { ca: cluster.authority.ca, ...cluster.admin, servername: 'localhost' };
  return new Promise((resolve, reject) => {
    const call = request({ host, port, method, path, headers, ...tls }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => resolve({ code: response.statusCode ?? 0, bytes: Buffer.concat(chunks) }));
    });
    call.on('error', reject);
    call.end(body);
  });
}

t.test(
  'JSON responses for objects, lists, tables, errors and discovery end with one newline, as in Kubernetes',
  async (t) => {
    const [small, large] = [`${configMaps}/line`, `${configMaps}/long-line`];
    const answers = {
      create: await client.create(configMaps, configMap('line')),
      'large create': await client.create(configMaps, { ...configMap('long-line'), data: { a: 'x'.repeat(300_000) } }),
      conflict: await client.create(configMaps, configMap('line')),
      get: await client.get(small),
      'large get': await client.get(large),
      list: await client.get(`${configMaps}?fieldSelector=metadata.name%3Dline`),
      table: await client.send(small, accept('application/json;as=Table;g=meta.k8s.io;v=v1')),
      delete: await client.remove(small),
      groups: await client.get('/apis'),
      resources: await client.get('/api/v1'),
      aggregated: await client.send(
        '/api',
        accept('application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'),
      ),
    };
    for (const [name, { bytes, headers }] of Object.entries(answers))
      t.same([bytes.subarray(-2).toString(), headers['content-length']], ['}\n', String(bytes.length)], name);
  },
);

t.test(
  'creating a pod with an AppArmor annotation but no appArmorProfile field returns a deprecation warning',
  async (t) => {
    const annotations = { 'container.apparmor.security.beta.kubernetes.io/c': 'localhost/mine' };
    const warningFor = async (container: object, spec: object = {}) => {
      const containers = [{ name: 'c', image: 'i', ...container }];
      const body = { metadata: { name: 'annotated', annotations }, spec: { containers, ...spec } };
      const { code, headers } = await client.create(`${pods}?dryRun=All`, body);
      return [code, headers.warning];
    };
    const securityContext = { appArmorProfile: { type: 'Localhost', localhostProfile: 'mine' } };
    t.same(await warningFor({}), [
      201,
      String.raw`299 - "metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: deprecated since v1.30; use the \"appArmorProfile\" field instead"`,
    ]);
    t.same(await warningFor({ securityContext }), [201, undefined]);
    t.same(await warningFor({}, { securityContext }), [201, undefined]);
  },
);

t.test('the error for a duplicate YAML key names the key and its line', async (t) => {
  const headers = { 'content-type': 'application/yaml' };
  for (const body of ['data:\n  a: b\n  a: c', 'data:\n  { a: b,\n  "a": c }'])
    t.match((await client.send(configMaps, { method: 'POST', headers, body })).json, {
      message: 'line 3: key "a" already set in map',
    });
});

t.test('a review is not available as a Table', async (t) => {
  const table = 'application/json;as=Table;v=v1;g=meta.k8s.io';
  const review = (accept: string) =>
    client.send('/apis/authentication.k8s.io/v1/selfsubjectreviews', {
      method: 'POST',
      headers: { accept },
      body: '{}',
    });
  t.equal((await review(table)).code, 406);
  t.has((await review(`${table},application/json`)).json, { kind: 'SelfSubjectReview' });
});

t.test('a body that begins like JSON may use the rest of YAML, such as trailing commas and comments', async (t) => {
  const type = 'application/apply-patch+yaml';
  const head = '{\n\t"apiVersion": "v1",\n\t"kind": "ConfigMap",\n\t"metadata": {"name": "loose"},\n';
  const apply = async (rest: string) =>
    (await client.patch(`${configMaps}/loose?fieldManager=a`, head + rest, type)).json;
  t.same((await apply('\t"data": {\n\t\t"a": "comma",\n\t},\n\t}')).data, { a: 'comma' });
  t.same((await apply('\tdata: {a: plain} # A comment\n}')).data, { a: 'plain' });
  t.match(await apply('\t"data": {'), { code: 400, message: /^error decoding YAML: line 5/u });
});

t.test('the items of a JSON list have an apiVersion and a kind only if they are custom resources', async (t) => {
  const fieldsOfItem = async (path: string) => Object.keys((await client.get(path)).json.items[0] ?? {}).toSorted();
  await client.create(configMaps, configMap('item', { a: '1' }));
  t.same(await fieldsOfItem(`${configMaps}?fieldSelector=metadata.name%3Ditem`), ['data', 'metadata']);

  const autoscalers = (version: string) => `/apis/autoscaling/${version}/namespaces/default/horizontalpodautoscalers`;
  const spec = { maxReplicas: 2, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } };
  await client.create(autoscalers('v2'), { metadata: { name: 'item' }, spec });
  for (const version of ['v1', 'v2']) t.same(await fieldsOfItem(autoscalers(version)), ['metadata', 'spec', 'status']);

  const widgets = '/apis/example.com/v1/namespaces/default/widgets';
  await client.create(definitions, definition('widgets'));
  await untilCondition(client, 'widgets.example.com', 'Established');
  await client.create(widgets, { metadata: { name: 'item' }, spec: { size: 1 } });
  t.same(await fieldsOfItem(widgets), ['apiVersion', 'kind', 'metadata', 'spec']);
});
