/** Tests that a narrowly scoped permission cannot be used to gain more access than it grants. */
import t from 'tap';
import type { Identity } from '../support/certificates.ts';
import { startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { configMap, configMaps, pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const admin = cluster.client();
const kubelet = cluster.client(await cluster.authority.client('system:node:own', ['system:nodes']));

/**
 * Creates a user with one RBAC rule in the `default` namespace. The rule covers ConfigMaps unless `rule` names other
 * resources.
 */
async function userWith(name: string, rule: object): Promise<Identity> {
  const apiGroup = 'rbac.authorization.k8s.io';
  const rbac = `/apis/${apiGroup}/v1/namespaces/default`;
  const metadata = { name };
  await admin.create(`${rbac}/roles`, { metadata, rules: [{ apiGroups: [''], resources: ['configmaps'], ...rule }] });
  await admin.create(`${rbac}/rolebindings`, {
    metadata,
    roleRef: { apiGroup, kind: 'Role', name },
    subjects: [{ apiGroup, kind: 'User', name }],
  });
  return cluster.authority.client(name);
}

t.test(
  'over gRPC, permission on one named object does not allow listing, watching or creating other objects of its resource',
  async (t) => {
    for (const name of ['mine', 'yours']) await admin.create(configMaps, configMap(name));
    const { resources, close } = grpcClient(cluster, await userWith('one', { verbs: ['*'], resourceNames: ['mine'] }));
    t.teardown(close);
    const ref = { group: '', version: 'v1', resource: 'configmaps', namespace: 'default', name: 'mine' };
    await t.rejects(resources.List({ ref }), /forbidden/u);
    await t.rejects(resources.Watch({ ref })[Symbol.asyncIterator]().next(), /forbidden/u);
    await t.rejects(resources.Create({ ref, object: Buffer.from(JSON.stringify(configMap('other'))) }), /forbidden/u);
    t.equal((await resources.List({ ref, field_selector: 'metadata.name=mine' })).items.length, 1);
  },
);

t.test('server-side apply creates an object only if the user also has the create permission', async (t) => {
  const patcher = await userWith('patcher', { verbs: ['patch'] });
  const creator = await userWith('creator', { verbs: ['patch', 'create'], resourceNames: ['applied'] });
  const apply = async (user: Identity): Promise<number> => {
    const path = `${configMaps}/applied?fieldManager=test`;
    return (await cluster.client(user).patch(path, configMap('applied'), 'application/apply-patch+yaml')).code;
  };
  t.same([await apply(patcher), await apply(creator), await apply(patcher)], [403, 201, 200]);
});

t.test(
  'the escalate permission on one named Role also covers a server-side apply that creates that Role',
  async (t) => {
    const group = 'rbac.authorization.k8s.io';
    const right = { apiGroups: [group], resources: ['roles'], resourceNames: ['wide'] };
    const writer = cluster.client(await userWith('escalator', { ...right, verbs: ['patch', 'create', 'escalate'] }));
    const rules = [{ apiGroups: [''], resources: ['secrets'], verbs: ['get'] }];
    const role = { apiVersion: `${group}/v1`, kind: 'Role', metadata: { name: 'wide' }, rules };
    const path = `/apis/${group}/v1/namespaces/default/roles/wide?fieldManager=test`;
    t.equal((await writer.patch(path, role, 'application/apply-patch+yaml')).code, 201);
  },
);

t.test('a rejected eviction does not use up a disruption of the PodDisruptionBudget', async (t) => {
  const budgets = '/apis/policy/v1/namespaces/default/poddisruptionbudgets';
  await admin.create(pods, pod('guarded', { nodeName: 'other' }));
  await admin.patch(`${pods}/guarded/status`, {
    status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] },
  });
  await admin.create(budgets, { metadata: { name: 'one' }, spec: { maxUnavailable: 1, selector: {} } });
  await admin.patch(`${budgets}/one/status`, { status: { observedGeneration: 1, disruptionsAllowed: 1 } });
  const eviction = `${pods}/guarded/eviction`;
  t.equal((await kubelet.create(eviction, {})).code, 403);
  t.equal((await admin.create(eviction, { deleteOptions: { preconditions: { uid: 'earlier' } } })).code, 409);
  t.equal((await admin.create(eviction, {})).code, 201);
  t.has((await admin.get(`${budgets}/one`)).json.status, { disruptionsAllowed: 0 });
});

t.test('a kubelet can create a CSINode and ResourceSlices only for its own node', async (t) => {
  for (const [name, code] of Object.entries({ own: 201, other: 403 })) {
    const metadata = { name };
    const spec = { nodeName: name, driver: 'example.com', pool: { name, generation: 1, resourceSliceCount: 1 } };
    t.has(await kubelet.create('/apis/storage.k8s.io/v1/csinodes', { metadata, spec: { drivers: [] } }), { code });
    t.has(await kubelet.create('/apis/resource.k8s.io/v1/resourceslices', { metadata, spec }), { code });
  }
});

t.test(
  'a kubelet can report the capacity of a PersistentVolumeClaim, but cannot change its phase or owner references',
  async (t) => {
    const claims = '/api/v1/namespaces/default/persistentvolumeclaims';
    const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
    await admin.create(claims, { metadata: { name: 'data' }, spec });
    await admin.create(
      pods,
      pod('user', { nodeName: 'own', volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }),
    );
    t.equal((await kubelet.patch(`${claims}/data/status`, { status: { capacity: { storage: '2Gi' } } })).code, 200);
    t.equal((await kubelet.patch(`${claims}/data/status`, { status: { phase: 'Lost' } })).code, 403);
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name: 'gone', uid: 'gone' }];
    await kubelet.patch(`${claims}/data/status`, { metadata: { ownerReferences } });
    t.notOk('ownerReferences' in (await admin.get(`${claims}/data`)).json.metadata);
  },
);

t.test(
  'a user cannot create an admission policy or binding whose parameters the user is not allowed to read',
  async (t) => {
    const [apiGroup, group] = ['rbac.authorization.k8s.io', 'admissionregistration.k8s.io'];
    const name = 'legislator';
    const rules = [
      { apiGroups: [group], resources: ['*'], verbs: ['create'] },
      { apiGroups: [''], resources: ['configmaps'], verbs: ['get'] },
    ];
    await admin.create(`/apis/${apiGroup}/v1/clusterroles`, { metadata: { name }, rules });
    await admin.create(`/apis/${apiGroup}/v1/clusterrolebindings`, {
      metadata: { name },
      roleRef: { apiGroup, kind: 'ClusterRole', name },
      subjects: [{ apiGroup, kind: 'User', name }],
    });
    const writer = cluster.client(await cluster.authority.client(name));
    const resourceRules = [{ apiGroups: ['none'], apiVersions: ['v1'], operations: ['CREATE'], resources: ['none'] }];
    const policy = (kind: string) => ({
      metadata: { name: kind.toLowerCase() },
      spec: {
        paramKind: { apiVersion: 'v1', kind },
        matchConstraints: { resourceRules },
        validations: [{ expression: 'true' }],
      },
    });
    const binding = (policyName: string) => ({
      metadata: { name: policyName },
      spec: { policyName, validationActions: ['Deny'], paramRef: { name: 'one', parameterNotFoundAction: 'Allow' } },
    });
    const [policies, bindings] = [
      `/apis/${group}/v1/validatingadmissionpolicies`,
      `/apis/${group}/v1/validatingadmissionpolicybindings`,
    ];
    t.equal((await writer.create(policies, policy('ConfigMap'))).code, 201);
    t.equal((await writer.create(bindings, binding('configmap'))).code, 201);
    t.match((await writer.create(policies, policy('Secret'))).json, {
      code: 403,
      message: /permission on the parameters/u,
    });
    await admin.create(policies, policy('Secret'));
    t.match((await writer.create(bindings, binding('secret'))).json, {
      code: 403,
      message: /permission on the parameters/u,
    });
  },
);

t.test(
  'whatever its role allows, the ingress controller reads only TLS Secrets and writes only its records',
  async (t) => {
    const rule = { verbs: ['*'], resources: ['configmaps', 'secrets'] };
    const ingress = cluster.client(await userWith('flotilla:ingress-controller', rule));
    const secrets = '/api/v1/namespaces/default/secrets';
    await admin.create(secrets, { metadata: { name: 'password' } });
    const tlsOnly = '?fieldSelector=type=kubernetes.io/tls';
    for (const rest of [
      '',
      '?fieldSelector=type!=kubernetes.io/tls',
      '?fieldSelector=type=Opaque',
      `/password${tlsOnly}`,
    ])
      t.equal((await ingress.get(secrets + rest)).code, 403, rest);
    t.match(await ingress.get(secrets + tlsOnly), { code: 200, text: '"items":[]' });
    t.equal((await ingress.create(configMaps, configMap('ingress-hosts-shop'))).code, 201);
    t.equal((await ingress.remove(`${configMaps}/ingress-hosts-shop`)).code, 200);
    t.equal((await ingress.create(configMaps, configMap('keys'))).code, 403);
    await admin.create(configMaps, configMap('keys'));
    t.equal((await ingress.patch(`${configMaps}/keys`, { data: { key: 'forged' } })).code, 403);
    t.equal((await ingress.remove(`${configMaps}/keys`)).code, 403);
  },
);
