/**
 * Tests a kind that is registered while the API server is running and that has its own codec, as custom resources do.
 */
import {
  type Codec,
  type KubeObject,
  type Model,
  builtinKinds,
  configMaps,
  decode,
  defineKind,
  kindRegistry,
  liveKinds,
} from '@flotilla/api';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

interface Gadget extends KubeObject {
  readonly spec: Readonly<Record<string, unknown>>;
}

const { apiVersion, kind, metadata } = configMaps.model.fields;
const model = {
  type: 'model',
  name: 'com.example.v1.Gadget',
  description: 'A gadget.',
  atomic: false,
  fields: {
    ...(apiVersion && kind && metadata && { apiVersion, kind, metadata }),
    spec: { schema: { type: 'raw' }, required: true, filled: false, description: 'What it is.', merging: {} },
  },
} satisfies Model<Gadget>;

/** A codec that preserves fields unknown to the model and defaults `spec.price` to 1. */
const codec: Codec<Gadget> = {
  isCompiled: false,
  decode(value) {
    const { object } = decode<Gadget>(model, value);
    return { object: { ...(value as Gadget), ...object, spec: { price: 1, ...object.spec } }, strictProblems: [] };
  },
};

const gadgets = defineKind<Gadget>({
  group: 'example.com',
  version: 'v1',
  kind: 'Gadget',
  plural: 'gadgets',
  namespaced: true,
  model,
  codec,
  storagePrefix: '/registry/example.com/gadgets/',
  nameRule: () => [],
});

const kinds = liveKinds(builtinKinds);
const cluster = await startCluster({ kinds });
t.teardown(() => cluster.stop());
const client = cluster.client();
const path = '/apis/example.com/v1/namespaces/default/gadgets';
const gadget = { metadata: { name: 'g' }, spec: { size: 2 }, extra: true };
const protobuf = 'application/vnd.kubernetes.protobuf';

t.test('the API server serves a kind as soon as the kind is registered at runtime', async (t) => {
  t.equal((await client.create(path, gadget)).code, 404);
  kinds.replace(kindRegistry([...builtinKinds.kinds, gadgets]));
  const { code, json } = await client.create(path, gadget);
  t.match({ code, json }, { code: 201, json: { spec: { size: 2, price: 1 }, extra: true } });
  t.match((await client.get('/apis/example.com/v1')).json, { resources: [{ name: 'gadgets' }] });
  t.match((await client.get('/openapi/v3/apis/example.com/v1')).text, 'com.example.v1.Gadget');
});

t.test('merge patches and server-side apply use the custom codec of a kind registered at runtime', async (t) => {
  const merged = await client.patch(`${path}/g`, { spec: { price: null, size: 3 } });
  t.match(merged.json, { spec: { size: 3, price: 1 }, extra: true });
  const applied = await client.patch(
    `${path}/h?fieldManager=m`,
    { apiVersion: 'example.com/v1', kind: 'Gadget', metadata: { name: 'h' }, spec: { size: 4 } },
    'application/apply-patch+yaml',
  );
  t.match(applied.json, { spec: { size: 4, price: 1 }, metadata: { managedFields: [{ manager: 'm' }] } });
});

t.test('a kind with a custom codec supports neither protobuf nor strategic merge patches', async (t) => {
  const strategic = await client.patch(`${path}/g`, { spec: {} }, 'application/strategic-merge-patch+json');
  t.equal(strategic.code, 415);
  t.equal((await client.send(path, { method: 'POST', type: protobuf, body: 'k8s\0' })).code, 415);
  t.equal((await client.send(path, { headers: { accept: protobuf } })).code, 406);
  const either = await client.send(path, { headers: { accept: `${protobuf},application/json` } });
  t.equal(either.headers['content-type'], 'application/json');
});
