/** These tests call the shadow API over HTTP, with an in-memory API server as the parent cluster. */
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import {
  type CustomResourceDefinition,
  type KubeObject,
  type Status,
  alreadyExists,
  conflict,
  customResourceDefinitions,
  encodeProtobuf,
  expired,
  namespaces,
  serviceUnavailable,
} from '@flotilla/api';
import { type Transport, clientOver, createMemoryServer } from '@flotilla/api-client';
import { type JsonObject, createManualClock } from '@flotilla/base';
import { definitions } from '@flotilla/multicluster';
import { createShadowApi, buildManifest, manifests } from '@flotilla/multicluster/apps';
import t, { type Test } from 'tap';
import { awaitAnswer } from '../../../dist/tunnel/http.js';
import { configMap, merge, web, workload } from '../../support/fleet.ts';
import { asJson } from '../../support/observe.ts';
import { parentKinds } from '../../support/parent-kinds.ts';
import { ask, dial, listen, sendOver } from '../../support/servers.ts';

const root = '/apis/shadow/v1alpha1';
const [configMaps, deployments] = ['/namespaces/shop/configmaps', '/namespaces/shop/deployments'];
const asMergePatch = { 'content-type': 'application/merge-patch+json' };
const asApply = { 'content-type': 'application/apply-patch+yaml' };
const skipValidation = { 'apps.clusternet.io/skip-validating': 'true' };
const unknown = '404 the server could not find the requested resource';
const withMetadata = <T extends KubeObject>(object: T, metadata: object): T => ({
  ...object,
  metadata: { ...object.metadata, ...metadata },
});

type Answered = KubeObject &
  Pick<Status, 'message'> & { data?: object; spec?: JsonObject; items: KubeObject[]; resources: { name: string }[] };

async function startShadowApi(t: Test) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock, customKinds: parentKinds, keepsManagers: false });
  const { transport } = server.client();
  const reviews: unknown[] = [];
  // SubjectAccessReviews and dry runs are faked here. The in-memory server has no reviews, and no dry run of a delete.
  const create: Transport['create'] = async (ref, body, options) => {
    if (ref.resource !== 'subjectaccessreviews') return options.dryRun ? body : transport.create(ref, body, options);
    const review = body as { spec: { user: string } };
    reviews.push(asJson(review));
    return { ...review, status: { allowed: review.spec.user === 'admin' } };
  };
  const remove: Transport['delete'] = async (ref, body, options) =>
    options.dryRun ? { kind: 'Status' } : transport.delete(ref, body, options);
  const client = clientOver({ ...transport, create, delete: remove }, { fieldManager: 'hub', fence: undefined });
  const shadow = createShadowApi({ client, clock });
  const address = await listen(
    t,
    createServer((request, response) => void shadow(request, response)),
  );
  const send = sendOver(() => dial(address));

  async function call(method: string, path: string, body?: object | string, headers: object = {}) {
    const bytes = typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body);
    const reply = await ask(send, root + path, {
      method,
      body: bytes,
      headers: { 'content-type': 'application/json', ...headers },
    });
    const json = JSON.parse(reply.body) as Answered;
    return { ...reply, json, outcome: reply.code < 300 ? `${reply.code}` : `${reply.code} ${json.message}` };
  }
  return {
    clock,
    server,
    client,
    reviews,
    send,
    call,
    outcome: async (...request: Parameters<typeof call>) => (await call(...request)).outcome,
    stored: async () => (await client.resource(manifests).list()).items,
    async watch(path: string) {
      const { response } = await awaitAnswer(send({ path: root + path, headers: {} }).end());
      t.teardown(() => void response.destroy());
      const lines = createInterface({ input: response })[Symbol.asyncIterator]();
      return async (): Promise<string> => {
        const { type, object } = JSON.parse(String((await lines.next()).value)) as { type: string; object: Answered };
        return `${type} ${object.message ?? object.metadata.name}`;
      };
    },
    async define(definition: object, isEstablished = true): Promise<void> {
      const { metadata, spec } = await client
        .resource(customResourceDefinitions)
        .create(definition as CustomResourceDefinition);
      const status = { acceptedNames: spec.names, conditions: [{ type: 'Established', status: 'True' }] };
      if (isEstablished)
        await merge(client, customResourceDefinitions, metadata, { status }, { subresource: 'status' });
      await clock.advance(1001);
    },
  };
}

function widgets(group: string, plural = 'widgets') {
  const schema = {
    openAPIV3Schema: {
      type: 'object',
      properties: { spec: { type: 'object', properties: { size: { type: 'integer', maximum: 9, default: 1 } } } },
    },
  };
  const versions = ['v1', 'v2'].map((name) => ({ name, served: true, storage: name === 'v1', schema }));
  const spec = { group, scope: 'Namespaced', names: { plural, kind: 'Widget' }, versions };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.${group}` },
    spec,
  };
}

t.test(
  'the shadow API stores a template in a Manifest without defaults, and supports reading, updating and deleting the template',
  async (t) => {
    const { call, outcome, stored } = await startShadowApi(t);
    const created = await call(
      'POST',
      deployments,
      { ...workload(), status: { replicas: 1 } },
      { 'user-agent': 'kubectl/v1.34' },
    );
    const [manifest] = await stored();
    // An empty `strategy` is expected because, as in Kubernetes, a field whose Go type is a non-pointer struct is always
    // serialized.
    const spec = { ...workload().spec, strategy: {} };
    const { uid, resourceVersion, creationTimestamp, generation } = manifest?.metadata ?? {};
    t.strictSame([created.code, created.json.spec, 'status' in created.json], [201, spec, false]);
    t.hasStrict(created.json.metadata, {
      ...web,
      uid,
      resourceVersion,
      creationTimestamp,
      generation,
      managedFields: [{ manager: 'kubectl' }],
    });
    t.hasStrict(manifest?.metadata, { namespace: 'clusternet-reserved', name: 'deployments.shop.web' });
    t.strictSame((await call('GET', `${deployments}/web`)).json, created.json);
    t.match(await outcome('POST', deployments, workload()), /^409 .*already exists/);

    t.equal(
      (await call('PUT', `${deployments}/web`, created.json)).json.metadata.resourceVersion,
      resourceVersion,
      'an update without a change writes nothing',
    );
    const selector = { matchLabels: { app: 'web' }, matchExpressions: [{ key: 'app', operator: 'Exists' }] };
    const patched = await call('PATCH', `${deployments}/web`, { spec: { selector } }, asMergePatch);
    t.strictSame(
      [patched.code, patched.json.spec],
      [200, { ...spec, selector }],
      'a field that is immutable in a cluster may change',
    );
    t.match(await outcome('PUT', `${deployments}/web`, created.json), /^409 .*has been modified/);
    t.match(
      await outcome('PATCH', `${deployments}/web`, { spec: { replicas: -1 } }, asMergePatch),
      /^422 .*spec.replicas/,
    );

    t.match(await outcome('DELETE', `${deployments}/web`, { preconditions: { uid: 'other' } }), /^409 /);
    t.hasStrict((await call('DELETE', `${deployments}/web`)).json, {
      status: 'Success',
      details: { name: 'web', uid },
    });
    t.equal(await outcome('GET', `${deployments}/web`), '404 deployments.apps "web" not found');
    t.match(
      await outcome('PUT', '/namespaces/shop/services/web', {
        apiVersion: 'v1',
        kind: 'Service',
        metadata: web,
        spec: { ports: [{ port: 80 }] },
      }),
      /^404 /,
      'an update creates nothing',
    );
  },
);

t.test(
  'the shadow API supports server-side apply, the scale subresource, dry runs and protobuf like a regular API server',
  async (t) => {
    const { call, outcome, stored } = await startShadowApi(t);
    const apply = (query: string, replicas: number) =>
      outcome('PATCH', `${deployments}/web?${query}`, workload({ replicas }), asApply);
    t.strictSame([await apply('fieldManager=one&dryRun=All', 1), await stored()], ['200', []]);
    t.equal(await apply('fieldManager=one', 1), '200');
    t.match(await apply('fieldManager=two', 2), /^409 .*conflict with "one"/);
    t.equal(await apply('fieldManager=two&force=true', 2), '200');
    t.hasStrict((await call('GET', `${deployments}/web/scale`)).json, { kind: 'Scale', spec: { replicas: 2 } });
    t.hasStrict((await call('PATCH', `${deployments}/web/scale`, { spec: { replicas: 9 } }, asMergePatch)).json, {
      kind: 'Scale',
      spec: { replicas: 9 },
    });
    t.strictSame(
      [
        await outcome('DELETE', `${deployments}/web?dryRun=All`),
        await outcome('DELETE', `${deployments}/web`, { dryRun: ['All'] }),
      ],
      ['200', '200'],
    );
    t.equal((await call('GET', `${deployments}/web`)).json.spec?.['replicas'], 9);
    const protobuf = await call('POST', configMaps, encodeProtobuf(configMap({ a: '1' })), {
      'content-type': 'application/vnd.kubernetes.protobuf',
    });
    t.strictSame(protobuf.json.data, { a: '1' });
  },
);

t.test(
  'the shadow API validates a template like a new object, unless the template has the skip-validating annotation',
  async (t) => {
    const { call, outcome } = await startShadowApi(t);
    const create = (object: KubeObject, query = '') => call('POST', `${deployments}?dryRun=All${query}`, object);
    const [invalid, deprecated] = [
      workload({ replicas: -1 }),
      workload({ pod: { nodeSelector: { 'beta.kubernetes.io/os': 'linux' } } }),
    ];
    t.match((await create(invalid)).outcome, /^422 .*spec.replicas/);
    t.equal(
      (await create(withMetadata(invalid, { annotations: { 'apps.clusternet.io/skip-validating': 'false' } }))).code,
      422,
    );
    t.equal((await create(withMetadata(invalid, { annotations: skipValidation }))).code, 201);
    t.match((await create(deprecated)).headers.warning, /^299 - ".*deprecated/);
    t.equal((await create(withMetadata(deprecated, { annotations: skipValidation }))).headers.warning, undefined);
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name: 'web', uid: '1' }];
    t.match(
      (await create(withMetadata(workload(), { ownerReferences }))).outcome,
      'metadata.ownerReferences: Forbidden: owner references are not allowed in a template, because UIDs differ between clusters',
    );

    const misspelled = { ...workload(), spéc: 1 };
    t.equal((await create(misspelled)).headers.warning, String.raw`299 - "unknown field \"sp?c\""`);
    t.hasStrict(await create(misspelled, '&fieldValidation=Ignore'), { code: 201, headers: { warning: undefined } });
    t.match((await create(misspelled, '&fieldValidation=Strict')).outcome, /^400 .*unknown field/);
    const fields = Object.fromEntries(Array.from({ length: 12 }, (_, i) => [`${i}${'x'.repeat(300)}`, 1]));
    const warnings = (await create({ ...workload(), ...fields })).headers.warning?.split(', ') ?? [];
    t.strictSame(
      warnings.map(({ length }) => length < 270),
      Array<boolean>(10).fill(true),
      'warnings are few and short',
    );
    t.match(await outcome('POST', deployments, '{'), /^400 the body must be JSON or protobuf: ./);
  },
);

t.test('the shadow API rejects ambiguous paths and unsupported verbs', async (t) => {
  const { outcome, send } = await startShadowApi(t);
  const paths = [
    '/configmaps/web',
    '/namespaces/shop/clusterroles',
    '/namespaces/shop/unknowns',
    '/namespaces/Shop/configmaps',
    '/namespaces/shop/bindings',
    '/tokenreviews',
    '/x/y/z/configmaps',
  ];
  const names = ['a%2Fb', 'a%25b', '.', '%2e%2e', 'web/status', 'web/scale', 'web/scale/x'];
  for (const path of [...paths, ...names.map((name) => `${configMaps}/${name}`)])
    t.equal(await outcome('GET', path), unknown, path);
  t.equal(await outcome('POST', '/configmaps', configMap({})), unknown);
  t.equal((await ask(send, '/apis/shadow/v2alpha1/configmaps')).code, 404);
  for (const name of ['..a', 'a.'])
    t.equal(await outcome('GET', `${configMaps}/${name}`), `404 configmaps "${name}" not found`);
  for (const [method, path] of [
    ['POST', '/web'],
    ['DELETE', ''],
    ['PUT', ''],
    ['DELETE', '/web/scale'],
    ['OPTIONS', '/web'],
  ] as const)
    t.match(await outcome(method, deployments + path, workload()), /^405 /, `${method} ${path}`);
  t.equal(
    await outcome('GET', `${configMaps}?watch=true&sendInitialEvents=true`),
    '400 sendInitialEvents is not supported: list, and then watch',
  );
});

t.test('the shadow API lets only a fleet administrator write a template of a privileged kind', async (t) => {
  const { outcome, reviews } = await startShadowApi(t);
  const [path, role] = [
    '/namespaces/shop/roles',
    { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'Role', metadata: web },
  ];
  t.equal(await outcome('POST', path, role, { 'x-remote-user': 'admin', 'x-remote-group': ['a', 'b'] }), '201');
  t.strictSame(reviews, [
    {
      apiVersion: 'authorization.k8s.io/v1',
      kind: 'SubjectAccessReview',
      metadata: { name: '' },
      spec: {
        user: 'admin',
        groups: ['a', 'b'],
        resourceAttributes: { verb: 'create', group: 'apps.clusternet.io', resource: 'descriptions' },
      },
    },
  ]);
  t.equal(
    await outcome('DELETE', `${path}/web`, {}, { 'x-remote-user': 'tenant' }),
    '403 roles.rbac.authorization.k8s.io "web" is forbidden: only a user who may create descriptions.apps.clusternet.io in all namespaces may write a template of this kind',
  );
  t.equal(await outcome('GET', `${path}/web`), '200');
});

t.test(
  'a shadow API list or watch returns only the templates of the requested kind and namespace that match the selectors',
  async (t) => {
    const { call, watch, client, server } = await startShadowApi(t);
    const labeled = (name: string, namespace = 'shop') =>
      withMetadata(configMap({}, name), { namespace, labels: { tier: name } });
    for (const object of [labeled('a'), labeled('b'), labeled('c', 'depot')])
      await call('POST', `/namespaces/${object.metadata.namespace}/configmaps`, object);
    await call('POST', deployments, workload());
    const forged = buildManifest('configmaps', labeled('forged'));
    await client.resource(manifests).create({ ...forged, template: labeled('forged', 'depot') });
    const names = async (path: string) =>
      (await call('GET', path)).json.items
        .map(({ metadata }) => metadata.name)
        .sort()
        .join();
    t.equal(await names(configMaps), 'a,b');
    t.equal(await names('/configmaps'), 'a,b,c,forged');
    t.equal(await names(`${configMaps}?labelSelector=tier=b`), 'b');
    t.equal(await names(`${configMaps}?fieldSelector=metadata.name=a`), 'a');
    t.match((await call('GET', `${configMaps}/forged`)).outcome, /^409 .*its Manifest holds another template/);

    const { apiVersion, kind, metadata } = (await call('GET', configMaps)).json;
    t.strictSame([apiVersion, kind], ['v1', 'ConfigMapList']);
    await call('POST', configMaps, labeled('d'));
    await call('PATCH', `${configMaps}/b`, { data: { a: '1' } }, asMergePatch);
    await call('PATCH', `${configMaps}/a`, { data: { a: '1' } }, asMergePatch);
    const next = await watch(
      `${configMaps}?watch=true&labelSelector=tier=a&fieldSelector=metadata.name!=b&resourceVersion=${metadata.resourceVersion}`,
    );
    await call('PATCH', `${configMaps}/a`, { metadata: { labels: { tier: 'other' } } }, asMergePatch);
    t.strictSame([await next(), await next()], ['MODIFIED a', 'DELETED a']);
    server.intercept = () => Promise.reject(expired('too old'));
    t.equal(await (await watch(`${configMaps}?watch=1`))(), 'ERROR too old');
  },
);

t.test(
  "shadow API discovery lists the built-in kinds and the parent's established CRDs, without the verbs delete and watch",
  async (t) => {
    const { call, define } = await startShadowApi(t);
    await define(widgets('z.example.com'));
    await define(widgets('a.example.com'));
    await define(widgets('example.org', 'pending'), false);
    await define(definitions[1] as object);
    const { resources, ...list } = (await call('GET', '')).json;
    t.strictSame(list, { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: 'shadow/v1alpha1' });
    const verbs = ['create', 'get', 'list', 'patch', 'update'];
    t.strictSame(
      resources
        .filter(({ name }) =>
          /^(deployments|namespaces|widgets|pending|managedclusters|tokenreviews|componentstatuses)/.test(name),
        )
        .sort((a, b) => a.name.localeCompare(b.name)),
      [
        { name: 'deployments', singularName: 'deployment', kind: 'Deployment', namespaced: true, verbs },
        {
          name: 'deployments/scale',
          singularName: '',
          namespaced: true,
          group: 'autoscaling',
          version: 'v1',
          kind: 'Scale',
          verbs: ['get', 'patch', 'update'],
        },
        { name: 'namespaces', singularName: 'namespace', kind: 'Namespace', namespaced: false, verbs },
        { name: 'widgets', singularName: 'widget', kind: 'Widget', namespaced: true, verbs },
      ],
    );

    const create = (apiVersion: string, spec: object) =>
      call('POST', '/namespaces/shop/widgets?dryRun=All', { apiVersion, kind: 'Widget', metadata: web, spec });
    for (const version of ['v1', 'v2'])
      t.hasStrict((await create(`z.example.com/${version}`, { size: 2 })).json, {
        apiVersion: `z.example.com/${version}`,
        spec: { size: 2 },
      });
    t.equal((await create('z.example.com/v1', { size: 10 })).code, 422);
    t.equal((await create('a.example.com/v1', {})).code, 400, 'a plural belongs to the oldest definition');
  },
);

t.test(
  'the shadow API keeps a stored object in its original API version until a write specifies another version',
  async (t) => {
    const { call } = await startShadowApi(t);
    const path = '/namespaces/shop/horizontalpodautoscalers';
    const autoscaler = (apiVersion: string) => ({
      apiVersion,
      kind: 'HorizontalPodAutoscaler',
      metadata: web,
      spec: { maxReplicas: 3, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } },
    });
    await call('POST', path, autoscaler('autoscaling/v1'));
    await call('PATCH', `${path}/web`, { spec: { maxReplicas: 5 } }, asMergePatch);
    t.hasStrict((await call('GET', `${path}/web`)).json, { apiVersion: 'autoscaling/v1', spec: { maxReplicas: 5 } });
    await call('PUT', `${path}/web`, autoscaler('autoscaling/v2'));
    t.hasStrict((await call('GET', `${path}/web`)).json, { apiVersion: 'autoscaling/v2', spec: { maxReplicas: 3 } });
  },
);

t.test("the parent's Namespace owns the Manifests of new templates, and of those that are written again", async (t) => {
  const { outcome, stored, client } = await startShadowApi(t);
  const owners = async () => (await stored()).map(({ metadata }) => metadata.ownerReferences);
  await outcome('POST', configMaps, configMap({}));
  t.strictSame(await owners(), [undefined], 'the namespace need not exist in the parent');
  const shop = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' } };
  const { uid } = (await client.resource(namespaces).create(shop)).metadata;
  await outcome('PATCH', `${configMaps}/web`, {}, asMergePatch);
  await outcome('POST', deployments, workload());
  const owner = { apiVersion: 'v1', kind: 'Namespace', name: 'shop', uid };
  t.strictSame(await owners(), [[owner], [owner]]);
});

t.test('the shadow API makes up to five attempts when the update of a Manifest conflicts', async (t) => {
  const { outcome, server } = await startShadowApi(t);
  await outcome('POST', configMaps, configMap({}));
  for (const [races, expected] of [
    [4, /^200/],
    [5, /^409/],
  ] as const) {
    let left = races;
    server.intercept = ({ verb }) =>
      verb === 'update' && left-- > 0
        ? Promise.reject(conflict({ group: '', resource: 'manifests' }, 'web'))
        : undefined;
    t.match(await outcome('PATCH', `${configMaps}/web`, { data: { races: `${races}` } }, asMergePatch), expected);
  }
});

t.test(
  'the shadow API retries a write only after a conflict with a concurrent write, and never retries a create request',
  async (t) => {
    const { outcome, server } = await startShadowApi(t);
    const taken = alreadyExists({ group: '', resource: 'manifests' }, 'web');
    const cases = [
      ['PATCH', '/web?fieldManager=one', taken, 5],
      ['PATCH', '/web?fieldManager=one', serviceUnavailable('down'), 1],
      ['POST', '', taken, 1],
    ] as const;
    for (const [method, path, error, expected] of cases) {
      let attempts = 0;
      server.intercept = ({ verb }) => (verb === 'create' && ++attempts ? Promise.reject(error) : undefined);
      await outcome(method, configMaps + path, configMap({}), method === 'PATCH' ? asApply : {});
      t.equal(attempts, expected, `${method} after ${error.message}`);
    }
  },
);

t.test('the shadow API limits the size of a request, of a template, and of all templates in a namespace', async (t) => {
  const { outcome, client, clock } = await startShadowApi(t);
  const sized = (name: string, bytes: number) =>
    withMetadata(configMap({ text: 'x'.repeat(bytes) }, name), { annotations: skipValidation });
  t.match(await outcome('POST', configMaps, ' '.repeat(2_200_001)), /^413 .*limit is 2200000$/);
  t.match(
    await outcome('POST', configMaps, sized('huge', 1_100_000)),
    /^413 .*a template may have 1100000 bytes, and this one has 1100\d{3}$/,
  );
  const filler = buildManifest('configmaps', configMap({}, 'filler'));
  await client.resource(manifests).create({ ...filler, template: sized('filler', 32 * 2 ** 20 - 20_000) });
  const full = /^413 .*the templates of a namespace may have 32 MiB$/;
  t.equal(await outcome('POST', configMaps, sized('a', 10_000)), '201');
  t.match(await outcome('POST', configMaps, sized('b', 4000)), full);
  t.equal(await outcome('PUT', `${configMaps}/a`, sized('a', 11_000)), '200', 'an update counts only its growth');
  t.equal(
    await outcome('POST', '/namespaces/depot/configmaps', withMetadata(sized('b', 50_000), { namespace: 'depot' })),
    '201',
  );
  await client.resource(manifests).delete(filler.metadata);
  await clock.advance(5001);
  t.equal(await outcome('POST', configMaps, sized('b', 4000)), '201');
});

t.test(
  "buildManifest puts the wrapped object's name in the Manifest's name and labels, and hashes or omits the name where it would be invalid",
  async (t) => {
    const metadataFor = (name: string) =>
      buildManifest('clusterroles', {
        apiVersion: 'rbac.authorization.k8s.io/v1',
        kind: 'ClusterRole',
        metadata: { name },
      }).metadata;
    const config = 'apps.clusternet.io/config';
    const labels = {
      [`${config}.group`]: 'rbac.authorization.k8s.io',
      [`${config}.version`]: 'v1',
      [`${config}.kind`]: 'ClusterRole',
      [`${config}.namespace`]: '',
    };
    for (const name of ['a', 'view-2.all', 'a'.repeat(63)])
      t.strictSame(metadataFor(name), {
        namespace: 'clusternet-reserved',
        name: `clusterroles.${name}`,
        labels: { ...labels, [`${config}.name`]: name },
      });
    for (const name of ['system:viewer', '-a', 'a-', 'a'.repeat(64)]) t.strictSame(metadataFor(name).labels, labels);
    t.equal(metadataFor('a'.repeat(240)).name.length, 253);
    const derived = {
      'System:Viewer': 'system-viewer-',
      'a.-b': 'a-b-',
      'a-': 'a-',
      ':': '',
      ['a'.repeat(241)]: `${'a'.repeat(60)}-`,
    };
    for (const [name, start] of Object.entries(derived))
      t.match(metadataFor(name).name, new RegExp(`^clusterroles\\.${start}[0-9a-f]{16}$`));
    t.not(metadataFor('a:b').name, metadataFor('a;b').name);
  },
);
