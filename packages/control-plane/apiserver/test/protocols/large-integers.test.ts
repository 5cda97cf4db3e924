/** Tests that the API server keeps 64-bit integers exact, in custom resources and in built-in kinds. */
import { decodeProtobuf } from '@flotilla/api';
import { stringifyExactJson } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { definition, definitions, untilCondition } from '../support/definitions.ts';
import { admissionWrites, only, startWebhooks } from '../support/dynamic-admission.ts';
import { pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();

const max = 2n ** 63n - 1n;
const odd = 2n ** 53n + 1n;
const integer = { type: 'integer' };
const properties = {
  id: integer,
  copy: integer,
  preset: { ...integer, default: odd },
  bounded: { ...integer, maximum: 2 ** 53 },
  even: { ...integer, multipleOf: 2 },
  choice: { ...integer, enum: [odd] },
  ruled: { ...integer, 'x-kubernetes-validations': [{ rule: `self == ${max}` }] },
  set: { type: 'array', items: integer, 'x-kubernetes-list-type': 'set' },
  keyed: {
    type: 'array',
    items: { type: 'object', required: ['id'], properties: { id: integer } },
    'x-kubernetes-list-type': 'map',
    'x-kubernetes-list-map-keys': ['id'],
  },
};
const version = {
  name: 'v1',
  served: true,
  storage: true,
  schema: { openAPIV3Schema: { type: 'object', properties: { spec: { type: 'object', properties } } } },
  additionalPrinterColumns: [{ name: 'Id', type: 'integer', jsonPath: '.spec.id' }],
  selectableFields: [{ jsonPath: '.spec.id' }],
};
const created = await client.create(definitions, stringifyExactJson(definition('counters', { versions: [version] })));
if (created.code !== 201) throw new Error(created.text);
await untilCondition(client, 'counters.example.com', 'Established');

const counters = '/apis/example.com/v1/namespaces/default/counters';
const counter = (name: string, spec: object, labels = {}): string =>
  stringifyExactJson({ apiVersion: 'example.com/v1', kind: 'Counter', metadata: { name, labels }, spec });
const accepting = (path: string, accept: string): Promise<Response> => client.send(path, { headers: { accept } });

t.test('a large integer in a custom resource is exact in every kind of read', async (t) => {
  const made = await client.create(counters, counter('read', { id: max }));
  t.match(made.text, `"id":${max},"preset":${odd}`);
  const reads = [
    client.get(`${counters}/read`),
    client.get(`${counters}?fieldSelector=spec.id=${max}`),
    client.get(`${counters}?watch=true&timeoutSeconds=1`),
    accepting(`${counters}/read`, 'application/yaml'),
    accepting(counters, 'application/json;as=Table;v=v1;g=meta.k8s.io'),
  ];
  for (const { text } of await Promise.all(reads)) t.match(text, String(max));
  for (const path of ['/openapi/v2', '/openapi/v3/apis/example.com/v1'])
    t.ok((await client.get(path)).text.includes(String(odd)), path);
  await client.remove(`${counters}/read`);
  const watch = `${counters}?watch=true&timeoutSeconds=1&resourceVersion=${made.json.metadata.resourceVersion}`;
  t.match((await client.get(watch)).text, new RegExp(`DELETED.*"id":${max}`, 'u'));
});

t.test('patches and server-side apply tell apart integers that round to the same number', async (t) => {
  const path = `${counters}/patched`;
  const apply = (manager: string, spec: string): Promise<Response> =>
    client.patch(
      `${path}?fieldManager=${manager}`,
      `apiVersion: example.com/v1\nkind: Counter\nmetadata: {name: patched}\nspec: ${spec}`,
      'application/apply-patch+yaml',
    );
  const jsonPatch = (...operations: readonly object[]): Promise<Response> =>
    client.patch(path, stringifyExactJson(operations), 'application/json-patch+json');
  await apply('a', `{id: ${max}, set: [${max}], keyed: [{id: ${max}}]}`);
  const { text } = await apply('b', `{set: [${max - 1n}], keyed: [{id: ${max - 1n}}]}`);
  t.match(text, `"set":[${max},${max - 1n}]`);
  t.match(text, `"keyed":[{"id":${max}},{"id":${max - 1n}}]`);
  t.equal((await apply('b', `{id: ${max - 1n}}`)).code, 409);
  t.equal((await jsonPatch({ op: 'test', path: '/spec/id', value: max - 1n })).code, 422);
  t.match((await jsonPatch({ op: 'copy', from: '/spec/id', path: '/spec/copy' })).text, `"copy":${max}`);
  t.match((await client.patch(path, `{"spec":{"id":${max - 1n}}}`)).text, `"id":${max - 1n},`);
});

t.test('schemas and CEL rules validate large integers exactly', async (t) => {
  const cases = [
    [
      'bounded',
      odd - 1n,
      odd,
      `Invalid value: ${odd}: spec.bounded in body should be less than or equal to ${odd - 1n}`,
    ],
    ['even', odd + 1n, odd, 'should be a multiple of 2'],
    ['choice', odd, odd - 1n, `Unsupported value: ${odd - 1n}: supported values: "${odd}"`],
    ['ruled', max, max - 1n, 'failed rule'],
    ['set', [max, max - 1n], [max, max], `Duplicate value: ${max}`],
    ['id', -max - 1n, max + 1n, 'is not written as an int64'],
  ] as const;
  for (const [field, valid, invalid, message] of cases) {
    const create = (value: unknown) => client.create(`${counters}?dryRun=All`, counter('checked', { [field]: value }));
    t.equal((await create(valid)).code, 201, field);
    t.match((await create(invalid)).json.message, message);
  }
});

t.test('a mutating webhook can set a large integer, and leaves the others exact', async (t) => {
  const { answers, webhook, stop } = await startWebhooks();
  t.teardown(stop);
  answers.set('copy', () => ({
    patchType: 'JSONPatch',
    patch: btoa(`[{"op":"add","path":"/spec/copy","value":${odd}}]`),
  }));
  const rules = [{ operations: ['CREATE'], apiGroups: ['example.com'], apiVersions: ['v1'], resources: ['counters'] }];
  const webhooks = [webhook('copy', { rules, ...only('hook') })];
  await admissionWrites(client).configure('mutatingwebhookconfigurations', { metadata: { name: 'copy' }, webhooks });
  const create = () => client.create(`${counters}?dryRun=All`, counter('hooked', { id: max }, { test: 'hook' }));
  await until('the webhook is called', async () => (await create()).text.includes('"copy"'));
  const { text } = await create();
  for (const part of [`"id":${max}`, `"copy":${odd}`]) t.match(text, part);
});

t.test('a pod keeps large integers through protobuf, a strategic merge patch and its deletion', async (t) => {
  const type = 'application/vnd.kubernetes.protobuf';
  const tolerations = [{ key: 'a', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: -max }];
  const spec = { nodeName: 'n1', terminationGracePeriodSeconds: odd, tolerations };
  t.equal((await client.create(pods, stringifyExactJson(pod('patient', spec)))).code, 201);
  const path = `${pods}/patient`;
  await client.patch(path, { metadata: { labels: { a: 'b' } } }, 'application/strategic-merge-patch+json');
  const text = stringifyExactJson(decodeProtobuf((await accepting(path, type)).bytes));
  t.match(text, `"terminationGracePeriodSeconds":${odd}`);
  t.match(text, `"tolerationSeconds":${-max}`);
  t.match((await client.remove(path)).text, `"terminationGracePeriodSeconds":${odd}`);
});

t.test('the largest int64 is accepted as a limit and as a timeout', async (t) => {
  for (const query of [`limit=${max}`, `limit=${max}&resourceVersion=1`, `timeoutSeconds=${max}&limit=${-max - 1n}`])
    t.equal((await client.get(`/api/v1/namespaces?${query}`)).code, 200, query);
  t.equal((await client.get(`/api/v1/namespaces?limit=${max + 1n}`)).code, 400);
});

t.test('the largest int64 is accepted as a grace period, in the query and in the body', async (t) => {
  await client.create(pods, pod('graceful', { nodeName: 'n1' }));
  const path = `${pods}/graceful`;
  const options = `{"gracePeriodSeconds":${max}}`;
  const inQuery = await client.remove(`${path}?dryRun=All&gracePeriodSeconds=${max}`);
  const inBody = await client.remove(`${path}?dryRun=All`, options);
  for (const { text } of [inQuery, inBody]) t.match(text, '"deletionGracePeriodSeconds":9223372036');
  const eviction = `{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"graceful"},"deleteOptions":${options}}`;
  t.equal((await client.create(`${path}/eviction`, eviction)).code, 201);
});

t.test('a quantity that is written as a large integer is exact', async (t) => {
  const { text } = await client.create(
    '/api/v1/namespaces/default/resourcequotas?dryRun=All',
    `{"metadata":{"name":"q"},"spec":{"hard":{"requests.storage":${odd}}}}`,
  );
  t.match(text, `"requests.storage":"${odd}"`);
});

t.test('a built-in field that cannot hold a large integer rejects it', async (t) => {
  const body = stringifyExactJson({ ...pod('old'), metadata: { name: 'old', generation: odd } });
  t.match((await client.create(pods, body)).json.message, 'metadata.generation does not support integers beyond 2^53');
});

t.test("a ready server's key tells a server of 0.2.0 that it may store large integers", async (t) => {
  const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
  t.teardown(() => store.close());
  await cluster.another({ advertised: { address: '10.0.0.2', port: 6443 }, serviceClusterIpRange: '10.96.0.0/16' });
  const { key } = await until(async () => (await store.kv.range(prefixRange('/flotilla/apiservers/'))).kvs[0]);
  t.match(Buffer.from(key).toString(), /\+int64$/u);
});
