/**
 * Tests the permissions of dynamic resource allocation: requesting admin access to devices, allocating a ResourceClaim,
 * and reporting the status of its devices.
 */
import t from 'tap';
import { type Response, type RestClient, startCluster } from '../support/cluster.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const admin = cluster.client();
const inNamespace = (namespace: string, plural: string): string =>
  `/apis/resource.k8s.io/v1/namespaces/${namespace}/${plural}`;
const claims = inNamespace('default', 'resourceclaims');
const outcome = ({ code, json }: Response): string => (code < 300 ? 'accepted' : `${code} ${json.message}`);

const wanting = (more: object = {}) => ({
  devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu', ...more } }] },
});
const device = { driver: 'gpu.example.com', pool: 'pool', device: 'first' };
const allocation = (more: object = {}) => ({
  devices: { results: [{ request: 'gpu', ...device, ...more }] },
  nodeSelector: { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['n1'] }] }] },
});

/**
 * Grants a user permission to patch `resourceclaims/status`, plus a copy of that RBAC rule in which the fields given in
 * `rule` are replaced.
 */
async function grant(name: string, rule: object = {}): Promise<void> {
  const apiGroup = 'rbac.authorization.k8s.io';
  const status = { apiGroups: ['resource.k8s.io'], resources: ['resourceclaims/status'], verbs: ['patch'] };
  const metadata = { name };
  await admin.create(`/apis/${apiGroup}/v1/clusterroles`, { metadata, rules: [status, { ...status, ...rule }] });
  await admin.create(`/apis/${apiGroup}/v1/clusterrolebindings`, {
    metadata,
    roleRef: { apiGroup, kind: 'ClusterRole', name },
    subjects: [{ apiGroup, kind: 'User', name }],
  });
}

async function userWith(name: string, rule?: object): Promise<RestClient> {
  await grant(name, rule);
  return cluster.client(await cluster.authority.client(name));
}

t.test(
  'a ResourceClaim or its template may use adminAccess only in a namespace with the admin-access label',
  async (t) => {
    const labels = { 'resource.kubernetes.io/admin-access': 'true' };
    await admin.create('/api/v1/namespaces', { metadata: { name: 'monitoring', labels } });
    const [metadata, spec] = [{ name: 'all' }, wanting({ adminAccess: true })];
    const expected = { default: /^422 .*adminAccess: Forbidden/u, monitoring: /^accepted/u };
    for (const [namespace, answer] of Object.entries(expected)) {
      const own = inNamespace(namespace, 'resourceclaims');
      const templates = inNamespace(namespace, 'resourceclaimtemplates');
      t.match(outcome(await admin.create(own, { metadata, spec })), answer);
      t.match(outcome(await admin.create(templates, { metadata, spec: { spec } })), answer);
      await admin.create(own, { metadata: { name: 'plain' }, spec: wanting() });
      const status = { allocation: allocation({ adminAccess: true }) };
      t.match(outcome(await admin.patch(`${own}/plain/status`, { status })), answer);
    }
  },
);

t.test(
  'allocating or reserving a ResourceClaim requires permission on resourceclaims/binding, not just on resourceclaims/status',
  async (t) => {
    await admin.create(claims, { metadata: { name: 'bound' }, spec: wanting() });
    const reporter = await userWith('reporter');
    const binder = await userWith('binder', { resources: ['resourceclaims/binding'] });
    const reservedFor = [{ resource: 'pods', name: 'user', uid: 'user' }];
    for (const status of [{ allocation: allocation() }, { reservedFor }]) {
      t.match(outcome(await reporter.patch(`${claims}/bound/status`, { status })), /^422 .*resourceclaims\/binding/u);
      t.equal(outcome(await binder.patch(`${claims}/bound/status`, { status })), 'accepted');
    }
  },
);

t.test(
  'a device driver may report status only for its own devices, and a node-local driver only for claims on its node',
  async (t) => {
    await admin.create(claims, { metadata: { name: 'used' }, spec: wanting() });
    await admin.patch(`${claims}/used/status`, { status: { allocation: allocation() } });
    const [path, body] = [`${claims}/used/status?dryRun=All`, { status: { devices: [device] } }];
    const right = (verb: string, driver: string) => ({
      resources: ['resourceclaims/driver'],
      verbs: [verb],
      resourceNames: [driver],
    });
    const refused = /^422 .*resourceclaims\/driver/u;
    const own = await userWith('own', right('arbitrary-node:patch', device.driver));
    const foreign = await userWith('foreign', right('arbitrary-node:patch', 'other.example.com'));
    t.equal(outcome(await own.patch(path, body)), 'accepted');
    t.match(
      outcome(await foreign.patch(path, body)),
      /^422 .* is forbidden: User "foreign" cannot arbitrary-node:update resource "resourceclaims\/driver"/u,
    );

    const account = 'system:serviceaccount:default:driver';
    await grant(account, right('associated-node:patch', device.driver));
    for (const [node, answer] of Object.entries({ n1: /^accepted/u, n2: refused })) {
      const headers = {
        'impersonate-user': account,
        'impersonate-extra-authentication.kubernetes.io%2fnode-name': node,
      };
      const type = 'application/merge-patch+json';
      t.match(outcome(await admin.send(path, { method: 'PATCH', type, body, headers })), answer);
    }
  },
);
