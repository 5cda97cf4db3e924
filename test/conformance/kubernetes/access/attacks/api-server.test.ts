/**
 * Regression tests for past vulnerabilities of the Kubernetes API server, identified by CVE number. Each test attempts
 * the attack that the advisory describes.
 */
import { type Logger } from '@flotilla/base';
import { pod, pods, service, services } from '@flotilla/apiserver/test/support/objects';
import { type Response, type RestClient, startCluster } from '@flotilla/apiserver/test/support/cluster';
import t from 'tap';

/** Every line that the API server logs, at all levels. */
const logged: string[] = [];
const record = (message: string, fields?: object): void => void logged.push(`${message} ${JSON.stringify(fields)}`);
const logger: Logger = { debug: record, info: record, warn: record, error: record, child: () => logger };

const secretToken = 'token-that-nobody-may-read';
const cluster = await startCluster({
  logger,
  tokenFile: { path: 'tokens', text: `${secretToken},reader,1` },
  admissionPlugins: { enabled: ['DenyServiceExternalIPs'], disabled: [] },
});
t.teardown(() => cluster.stop());
const admin = cluster.client();
const apiGroup = 'rbac.authorization.k8s.io';
const roles = `/apis/${apiGroup}/v1`;

/**
 * Creates a Role with the given rules in the namespace `default`, binds it to the user `name`, and returns a client
 * with a certificate for that user.
 */
async function userWith(name: string, rules: readonly object[]): Promise<RestClient> {
  await admin.create(`${roles}/namespaces/default/roles`, { metadata: { name }, rules });
  await admin.create(`${roles}/namespaces/default/rolebindings`, {
    metadata: { name },
    roleRef: { apiGroup, kind: 'Role', name },
    subjects: [{ apiGroup, kind: 'User', name }],
  });
  return cluster.client(await cluster.authority.client(name));
}

async function define(plural: string, scope: 'Cluster' | 'Namespaced'): Promise<void> {
  const kind = plural.charAt(0).toUpperCase() + plural.slice(1, -1);
  const schema = { openAPIV3Schema: { type: 'object' } };
  const versions = [{ name: 'v1', served: true, storage: true, schema }];
  const { code } = await admin.create('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
    metadata: { name: `${plural}.example.com` },
    spec: { group: 'example.com', scope, names: { plural, kind }, versions },
  });
  t.equal(code, 201);
  while ((await admin.get(`/apis/example.com/v1/${plural}`)).code !== 200) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

t.test(
  'CVE-2015-5305, CVE-2022-3162: path traversal in a request URL cannot reach a resource that the user may not read',
  async (t) => {
    await define('letters', 'Namespaced');
    await define('diaries', 'Namespaced');
    const objects = '/apis/example.com/v1/namespaces/default';
    t.equal((await admin.create(`${objects}/diaries`, { metadata: { name: 'mine' }, kind: 'Diarie' })).code, 201);
    const reader = await userWith('reader-of-letters', [
      { apiGroups: ['example.com'], resources: ['letters'], verbs: ['get', 'list', 'watch'] },
    ]);
    t.equal((await reader.get(`${objects}/letters`)).code, 200);
    t.equal((await reader.get(`${objects}/diaries`)).code, 403);
    for (const path of [
      `${objects}/letters/..%2F..%2Fdiaries%2Fdefault%2Fmine`,
      `${objects}/letters/..%2Fdiaries`,
      `${objects}/letters/../diaries/mine`,
      `${objects}/letters/%2e%2e/diaries/mine`,
      '/apis/example.com/v1/namespaces/..%2Fdiaries%2Fdefault/letters',
      '/apis/example.com/v1/namespaces/default%2F..%2F..%2Fdiaries%2Fdefault/letters/mine',
      '/apis/example.com/v1/letters/..%2Fdiaries',
    ]) {
      const { code, text } = await reader.get(path);
      t.ok(code >= 400 && code < 500, `${path}: ${code}`);
      t.notMatch(text, /"mine"[^]*creationTimestamp/u);
    }
  },
);

t.test('CVE-2019-11247: a namespaced Role gives no access to cluster-scoped custom resources', async (t) => {
  await define('planets', 'Cluster');
  const planets = '/apis/example.com/v1/planets';
  await admin.create(planets, { metadata: { name: 'earth' }, kind: 'Planet' });
  const user = await userWith('astronomer', [{ apiGroups: ['example.com'], resources: ['planets'], verbs: ['*'] }]);
  const inNamespace = '/apis/example.com/v1/namespaces/default/planets';
  t.equal((await user.get(`${planets}/earth`)).code, 403);
  const answers = [
    await user.get(inNamespace),
    await user.get(`${inNamespace}/earth`),
    await user.remove(`${inNamespace}/earth`),
    await user.create(inNamespace, { metadata: { name: 'mars' }, kind: 'Planet' }),
  ];
  t.ok(answers.every(({ code }) => code === 403 || code === 404));
  t.same(
    (await admin.get(planets)).json.items.map(({ metadata }) => metadata.name),
    ['earth'],
  );
});

t.test('CVE-2019-11253: the API server rejects a YAML alias bomb (billion laughs) before expanding it', async (t) => {
  const levels = Array.from({ length: 30 }, (_, i) => {
    const item = i === 0 ? '"lol"' : `*a${i - 1}`;
    return `a${i}: &a${i} [${Array.from({ length: 9 }, () => item).join(', ')}]`;
  });
  const body = ['apiVersion: v1', 'kind: ConfigMap', 'metadata: {name: bomb}', ...levels].join('\n');
  const configMaps = '/api/v1/namespaces/default/configmaps';
  const { code } = await admin.send(configMaps, { method: 'POST', type: 'application/yaml', body });
  t.ok(code === 400 || code === 413, String(code));
});

t.test(
  'CVE-2019-1002100: the API server rejects a JSON patch whose copy operations repeatedly double the object',
  async (t) => {
    await admin.create(services, service('growing', { externalName: 'x', type: 'ExternalName' }));
    const double = { op: 'copy', from: '/metadata/annotations', path: '/metadata/annotations/copy' };
    const patch = [
      { op: 'add', path: '/metadata/annotations', value: { a: 'a'.repeat(1_000) } },
      ...Array.from({ length: 60 }, () => double),
    ];
    const { code } = await admin.patch(`${services}/growing`, patch, 'application/json-patch+json');
    t.ok(code >= 400 && code < 500, String(code));
  },
);

t.test('CVE-2019-1002100: the API server rejects a JSON patch with more than 10,000 operations', async (t) => {
  await admin.create(services, service('patched', { externalName: 'x', type: 'ExternalName' }));
  const patchWith = async (length: number): Promise<number> => {
    const patch = Array.from({ length }, () => ({ op: 'test', path: '/metadata/name', value: 'patched' }));
    return (await admin.patch(`${services}/patched`, patch, 'application/json-patch+json')).code;
  };
  t.same([await patchWith(10), await patchWith(10_001)], [200, 413]);
});

t.test('CVE-2019-11254, GHSA-74fp-r6jw-h4mp: the API server rejects very deeply nested JSON and YAML', async (t) => {
  const nested = `${'['.repeat(50_000)}${']'.repeat(50_000)}`;
  const bodies = {
    'application/json': `{"metadata": {"name": "deep"}, "unknown": ${nested}}`,
    'application/yaml': `metadata: {name: deep}\nunknown: ${nested}`,
  };
  for (const [type, body] of Object.entries(bodies)) {
    const { code } = await admin.send('/api/v1/namespaces/default/configmaps', { method: 'POST', type, body });
    t.equal(code, 400, type);
  }
});

t.test(
  'CVE-2020-8552: arbitrary request paths and user agents create no new metric series in the API server',
  async (t) => {
    const nobody = cluster.client();
    // Ignore the admission metrics, because the API server's own writes can add series to them at any time.
    const series = async (): Promise<number> =>
      (await cluster.server.metrics.text()).split('\n').filter((line) => !line.startsWith('apiserver_admission_'))
        .length;
    const ask = async (from: number): Promise<void> => {
      for (let i = from; i < from + 40; i++) {
        const headers = { 'user-agent': `agent-${i}`, authorization: `Bearer wrong-${i}` };
        await nobody.send(`/path-${i}/to/nowhere`, { headers });
        await nobody.send(`/apis/group-${i}/v${i}/kind-${i}`, { headers });
        await admin.send(pods, { headers: { 'user-agent': `agent-${i}` } });
      }
    };
    await ask(0);
    const before = await series();
    await ask(40);
    t.equal(await series(), before);
  },
);

t.test(
  'CVE-2020-8554: DenyServiceExternalIPs and RBAC stop a user who may write Services from intercepting other traffic',
  async (t) => {
    const stolen = await admin.create(services, service('thief', { externalIPs: ['203.0.113.1'] }));
    t.match(stolen, { code: 403, json: { message: /Use of external IPs is denied by admission control/ } });
    await admin.create(services, service('honest'));
    t.equal((await admin.patch(`${services}/honest`, { spec: { externalIPs: ['203.0.113.1'] } })).code, 403);
    const editor = await userWith('editor', [{ apiGroups: [''], resources: ['services'], verbs: ['*'] }]);
    const status = { status: { loadBalancer: { ingress: [{ ip: '203.0.113.1' }] } } };
    t.equal(
      (await editor.patch(`${services}/honest/status`, status)).code,
      403,
      'nor by the status of a load balancer',
    );
  },
);

t.test('CVE-2021-25735: admission receives the true old state of a Node that is being updated', async (t) => {
  const group = '/apis/admissionregistration.k8s.io/v1';
  const resourceRules = [{ apiGroups: [''], apiVersions: ['v1'], operations: ['UPDATE'], resources: ['nodes'] }];
  await admin.create(`${group}/validatingadmissionpolicies`, {
    metadata: { name: 'zones-stay' },
    spec: {
      matchConstraints: { resourceRules },
      validations: [{ expression: "object.metadata.labels['zone'] == oldObject.metadata.labels['zone']" }],
    },
  });
  await admin.create(`${group}/validatingadmissionpolicybindings`, {
    metadata: { name: 'zones-stay' },
    spec: { policyName: 'zones-stay', validationActions: ['Deny'] },
  });
  await admin.create('/api/v1/nodes', { metadata: { name: 'n1', labels: { zone: 'a' } } });
  const path = '/api/v1/nodes/n1';
  const moved = { metadata: { labels: { zone: 'b' } } };
  t.equal((await admin.patch(path, moved)).code, 422);
  const node = (await admin.get(path)).json;
  const metadata = { ...node.metadata, labels: { zone: 'b' } };
  t.equal((await admin.send(path, { method: 'PUT', body: { ...node, metadata } })).code, 422);
  t.equal((await admin.patch(path, { metadata: { labels: { rack: '1' } } })).code, 200);
});

t.test(
  'CVE-2021-25737: the API server rejects an EndpointSlice with a link-local, unspecified or multicast address',
  async (t) => {
    const slices = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices';
    for (const address of ['169.254.169.254', '0.0.0.0', '224.0.0.1']) {
      const slice = { metadata: { name: 'x' }, addressType: 'IPv4', endpoints: [{ addresses: [address] }], ports: [] };
      t.equal((await admin.create(slices, slice)).code, 422, address);
    }
  },
);

t.test(
  'CVE-2021-25740: the admin and edit roles cannot write Endpoints or EndpointSlices, which could point to other namespaces',
  async (t) => {
    // Bind the three `system:aggregate-to-*` roles directly, because no controller runs here to aggregate them into the
    // `admin` role.
    for (const name of ['system:aggregate-to-admin', 'system:aggregate-to-edit', 'system:aggregate-to-view']) {
      await admin.create(`${roles}/namespaces/default/rolebindings`, {
        metadata: { name },
        roleRef: { apiGroup, kind: 'ClusterRole', name },
        subjects: [{ apiGroup, kind: 'User', name: 'tenant' }],
      });
    }
    const tenant = cluster.client(await cluster.authority.client('tenant'));
    t.equal((await tenant.create(services, service('own'))).code, 201);
    const subsets = [{ addresses: [{ ip: '10.0.0.1' }], ports: [{ port: 80 }] }];
    const endpoints = '/api/v1/namespaces/default/endpoints';
    t.equal((await tenant.create(endpoints, { metadata: { name: 'own' }, subsets })).code, 403);
    const slice = { metadata: { name: 'own' }, addressType: 'IPv4', endpoints: [], ports: [] };
    t.equal((await tenant.create('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', slice)).code, 403);
  },
);

/** Adds an ephemeral container to an existing pod. */
function addContainer(name: string, container: object): Promise<Response> {
  const body = { spec: { ephemeralContainers: [container] } };
  return admin.patch(`${pods}/${name}/ephemeralcontainers`, body, 'application/strategic-merge-patch+json');
}

t.test(
  'CVE-2023-2727: an admission policy that checks images also sees the images of ephemeral containers',
  async (t) => {
    const group = '/apis/admissionregistration.k8s.io/v1';
    const operations = ['CREATE', 'UPDATE'];
    const resources = ['pods', 'pods/ephemeralcontainers'];
    const images =
      'object.spec.containers.map(c, c.image) + object.spec.?ephemeralContainers.orValue([]).map(c, c.image)';
    await admin.create(`${group}/validatingadmissionpolicies`, {
      metadata: { name: 'images' },
      spec: {
        matchConstraints: { resourceRules: [{ apiGroups: [''], apiVersions: ['v1'], operations, resources }] },
        validations: [{ expression: `(${images}).all(image, !image.startsWith('evil'))` }],
      },
    });
    await admin.create(`${group}/validatingadmissionpolicybindings`, {
      metadata: { name: 'images' },
      spec: { policyName: 'images', validationActions: ['Deny'] },
    });
    t.equal((await admin.create(pods, pod('bad', { containers: [{ name: 'main', image: 'evil' }] }))).code, 422);
    t.equal((await admin.create(pods, pod('judged'))).code, 201);
    t.equal((await addContainer('judged', { name: 'late', image: 'evil' })).code, 422);
    t.equal((await addContainer('judged', { name: 'late', image: 'good' })).code, 200);
  },
);

t.test(
  'CVE-2023-2728, CVE-2024-3177: enforce-mountable-secrets covers env and envFrom of regular, init and ephemeral containers',
  async (t) => {
    const annotations = { 'kubernetes.io/enforce-mountable-secrets': 'true' };
    const account = { metadata: { name: 'strict', annotations }, secrets: [{ name: 'allowed' }] };
    await admin.create('/api/v1/namespaces/default/serviceaccounts', account);
    const common = { serviceAccountName: 'strict' };
    const container = (secret: string, how: 'env' | 'envFrom') => ({
      name: 'c',
      image: 'none',
      ...(how === 'env'
        ? { env: [{ name: 'A', valueFrom: { secretKeyRef: { name: secret, key: 'a' } } }] }
        : { envFrom: [{ secretRef: { name: secret } }] }),
    });
    t.equal(
      (await admin.create(pods, pod('good', { ...common, containers: [container('allowed', 'env')] }))).code,
      201,
    );
    for (const how of ['env', 'envFrom'] as const) {
      const stolen = container('stolen', how);
      const plain = { name: 'main', image: 'none' };
      t.equal((await admin.create(pods, pod('bad', { ...common, containers: [stolen] }))).code, 403);
      const initContainers = { ...common, initContainers: [stolen], containers: [plain] };
      t.equal((await admin.create(pods, pod('bad', initContainers))).code, 403);
      const { code, json } = await addContainer('good', { ...stolen, name: 'late' });
      t.match({ code, message: json.message }, { code: 403, message: /ephemeral container late with env/ });
    }
  },
);

t.test(
  'CVE-2025-4563, CVE-2025-5187: a node cannot delete itself with an ownerReference, or use ResourceClaims in a mirror pod',
  async (t) => {
    await admin.create('/api/v1/nodes', { metadata: { name: 'captured' } });
    const node = cluster.client(await cluster.authority.client('system:node:captured', ['system:nodes']));
    const { uid } = (await node.get('/api/v1/nodes/captured')).json.metadata;
    const gone = { apiVersion: 'v1', kind: 'Namespace', name: 'gone', uid: '00000000-0000-0000-0000-000000000000' };
    for (const endpoint of ['', '/status']) {
      const { code } = await node.patch(`/api/v1/nodes/captured${endpoint}`, { metadata: { ownerReferences: [gone] } });
      t.equal(code, 403, endpoint);
    }
    const owner = { apiVersion: 'v1', kind: 'Node', name: 'captured', uid, controller: true };
    const mirror = (spec: object) => ({
      metadata: { name: 'mirror', annotations: { 'kubernetes.io/config.mirror': 'x' }, ownerReferences: [owner] },
      spec: { nodeName: 'captured', containers: [{ name: 'main', image: 'none' }], ...spec },
    });
    const claims = { resourceClaims: [{ name: 'gpu', resourceClaimName: 'of-others' }] };
    t.match(await node.create(pods, mirror(claims)), { code: 403, json: { message: /resourceclaims/ } });
    t.equal((await node.create(pods, mirror({}))).code, 201, 'one without devices is allowed');
  },
);

t.test("CVE-2019-11250, CVE-2020-8565: bearer tokens never appear in the API server's log", async (t) => {
  const nobody = cluster.client(await cluster.authority.client('nobody'));
  for (const token of [secretToken, 'wrong-token-of-somebody']) {
    const headers = { authorization: `Bearer ${token}` };
    await nobody.send('/api/v1/pods', { headers });
    await nobody.send(`${pods}/none/log`, { headers });
    await nobody.send(`${pods}/none/proxy/`, { headers });
    const spec = { token };
    await admin.create('/apis/authentication.k8s.io/v1/tokenreviews', { metadata: {}, spec });
  }
  t.ok(logged.length > 0);
  t.same(
    logged.filter((line) => /token-that-nobody|wrong-token/u.test(line)),
    [],
  );
});
