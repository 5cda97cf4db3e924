/**
 * Tests RBAC and node authorization: roles and bindings, the prevention of privilege escalation, and the default roles.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { RestClient } from '../support/cluster.ts';
import { startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { configMap, pod } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const admin = cluster.client();
const as = async (name: string, groups: readonly string[] = []): Promise<RestClient> =>
  cluster.client(await cluster.authority.client(name, groups));

const rbac = '/apis/rbac.authorization.k8s.io/v1';
const inNamespace = (namespace: string, plural: string): string => `/api/v1/namespaces/${namespace}/${plural}`;
const rolesIn = (namespace: string, plural: string): string => `${rbac}/namespaces/${namespace}/${plural}`;
const apiGroup = 'rbac.authorization.k8s.io';
const user = (name: string) => ({ kind: 'User', apiGroup, name });
const roleRef = (kind: string, name: string) => ({ apiGroup, kind, name });
const binding = (name: string, ref: unknown, ...subjects: unknown[]) => ({
  metadata: { name },
  roleRef: ref,
  subjects,
});
const rule = (verbs: readonly string[], resources: readonly string[], more = {}) => ({
  verbs,
  apiGroups: [''],
  resources,
  ...more,
});

async function made(path: string, object: unknown): Promise<void> {
  const { code, text } = await admin.create(path, object);
  if (code !== 201) throw new Error(text);
}

await made('/api/v1/namespaces', { metadata: { name: 'team' } });

t.test(
  'a RoleBinding takes effect immediately, and grants only the verbs of its Role in its own namespace',
  async (t) => {
    const jane = await as('jane');
    const maps = inNamespace('team', 'configmaps');
    t.equal((await jane.get(maps)).code, 403);
    await made(rolesIn('team', 'roles'), {
      metadata: { name: 'reader' },
      rules: [rule(['get', 'list'], ['configmaps'])],
    });
    await made(rolesIn('team', 'rolebindings'), binding('readers', roleRef('Role', 'reader'), user('jane')));
    t.equal((await jane.get(maps)).code, 200, 'the next request is allowed');
    t.equal((await jane.get('/api/v1/namespaces/default/configmaps')).code, 403);
    t.equal((await jane.create(maps, configMap('x'))).code, 403);
    const question = { user: 'jane', resourceAttributes: { verb: 'list', resource: 'configmaps', namespace: 'team' } };
    const review = await admin.create('/apis/authorization.k8s.io/v1/subjectaccessreviews', { spec: question });
    t.same(review.json.status, {
      allowed: true,
      reason: 'RBAC: allowed by RoleBinding "readers/team" of Role "reader" to User "jane"',
    });
    await admin.remove(`${rolesIn('team', 'rolebindings')}/readers`);
    await until(async () => (await jane.get(maps)).code, { equals: 403 });
  },
);

t.test('a SubjectAccessReview reports a missing Role that a RoleBinding refers to', async (t) => {
  await made(rolesIn('team', 'rolebindings'), binding('dangling', roleRef('Role', 'absent'), user('joe')));
  const spec = { user: 'joe', resourceAttributes: { verb: 'list', resource: 'configmaps', namespace: 'team' } };
  const { json } = await admin.create('/apis/authorization.k8s.io/v1/subjectaccessreviews', { spec });
  t.same(json.status, { allowed: false, reason: 'RBAC: role.rbac.authorization.k8s.io "absent" not found' });
});

t.test('RBAC rules can match resource names, subresources and non-resource URLs', async (t) => {
  const rules = [
    rule(['get'], ['configmaps'], { resourceNames: ['one'] }),
    rule(['get'], ['*/status']),
    { verbs: ['get'], nonResourceURLs: ['/metrics', '/logs/*'] },
  ];
  await made(`${rbac}/clusterroles`, { metadata: { name: 'odd' }, rules });
  await made(`${rbac}/clusterrolebindings`, binding('odd', roleRef('ClusterRole', 'odd'), user('odd')));
  await made(inNamespace('team', 'configmaps'), configMap('one'));
  const odd = await as('odd');
  t.equal((await odd.get(`${inNamespace('team', 'configmaps')}/one`)).code, 200);
  t.equal((await odd.get(`${inNamespace('team', 'configmaps')}/two`)).code, 403);
  t.equal((await odd.get('/api/v1/namespaces/team/status')).code, 200);
  t.equal((await odd.get('/metrics')).code, 200);
  t.equal((await odd.get('/logs/x')).code, 404);
  t.equal((await odd.get('/logs')).code, 403);
});

t.test(
  'a user cannot grant permissions that the user does not hold, except with the escalate or bind verb',
  async (t) => {
    const writer = {
      metadata: { name: 'lead' },
      rules: [
        { verbs: ['*'], apiGroups: [apiGroup], resources: ['roles', 'rolebindings'] },
        rule(['get', 'list'], ['pods']),
      ],
    };
    await made(rolesIn('team', 'roles'), writer);
    await made(rolesIn('team', 'roles'), { metadata: { name: 'secrets' }, rules: [rule(['get'], ['secrets'])] });
    await made(rolesIn('team', 'rolebindings'), binding('lead', roleRef('Role', 'lead'), user('lead')));
    const plain = [
      {
        verbs: ['get', 'create', 'update', 'patch', 'list'],
        apiGroups: [apiGroup],
        resources: ['roles', 'rolebindings'],
      },
      rule(['get', 'list'], ['pods']),
    ];
    await admin.patch(`${rolesIn('team', 'roles')}/lead`, { rules: plain });
    const lead = await as('lead');
    const roles = rolesIn('team', 'roles');
    await until(async () => (await lead.get(roles)).code, { equals: 200 });
    t.equal((await lead.create(roles, { metadata: { name: 'less' }, rules: [rule(['get'], ['pods'])] })).code, 201);
    const more = await lead.create(roles, { metadata: { name: 'more' }, rules: [rule(['get', 'delete'], ['pods'])] });
    t.match(more.json, {
      code: 403,
      message:
        'roles.rbac.authorization.k8s.io "more" is forbidden: user "lead" (groups=["system:authenticated"]) is attempting to grant RBAC permissions not currently held:\n{APIGroups:[""], Resources:["pods"], Verbs:["delete"]}',
    });
    t.equal((await lead.patch(`${roles}/less`, { rules: [rule(['*'], ['*'])] })).code, 403, 'nor by a change');
    const bindings = rolesIn('team', 'rolebindings');
    t.equal((await lead.create(bindings, binding('a', roleRef('Role', 'less'), user('lead')))).code, 201);
    t.equal((await lead.create(bindings, binding('b', roleRef('Role', 'secrets'), user('lead')))).code, 403);
    t.equal(
      (await lead.create(bindings, binding('c', roleRef('ClusterRole', 'cluster-admin'), user('lead')))).code,
      403,
    );
    t.equal((await lead.create(bindings, binding('d', roleRef('Role', 'ghost'), user('lead')))).code, 404);
    t.equal((await lead.patch(`${roles}/less`, { metadata: { labels: { a: 'b' } } })).code, 200);
    const may = [
      ['escalate', 'roles', ''],
      ['bind', 'clusterroles', 'view'],
    ] as const;
    for (const [verb, resource, name] of may) {
      const rules = [
        { verbs: [verb], apiGroups: [apiGroup], resources: [resource], ...(name && { resourceNames: [name] }) },
      ];
      await made(rolesIn('team', 'roles'), { metadata: { name: verb }, rules });
      await made(bindings, binding(verb, roleRef('Role', verb), user('lead')));
    }
    t.equal(
      (await lead.create(roles, { metadata: { name: 'any' }, rules: [rule(['delete'], ['secrets'])] })).code,
      201,
    );
    t.equal((await lead.create(bindings, binding('e', roleRef('ClusterRole', 'view'), user('lead')))).code, 201);
    t.equal(
      (await lead.create(bindings, binding('f', roleRef('ClusterRole', 'edit'), user('lead')))).code,
      201,
      'it is empty here',
    );
  },
);

t.test(
  'the RBAC escalation check rejects a Role whose rule expands to 100 million permissions, with an error message of limited size',
  async (t) => {
    const many = Array.from({ length: 100 }, (_, index) => `n${index}`);
    const wide = { verbs: many, apiGroups: many, resources: many, resourceNames: many };
    const creates = { verbs: ['create'], apiGroups: [apiGroup], resources: ['roles'] };
    for (const [name, rules, told] of [
      ['narrow', [creates], /not currently held/u],
      ['wide', [creates, wide], /too many actions to compare/u],
    ] as const) {
      await made(rolesIn('team', 'roles'), { metadata: { name }, rules });
      await made(rolesIn('team', 'rolebindings'), binding(name, roleRef('Role', name), user(name)));
      const { json } = await (
        await as(name)
      ).create(rolesIn('team', 'roles'), { metadata: { name: 'x' }, rules: [wide] });
      t.match(json, { code: 403, message: told });
      t.ok(json.message.length < 100_000);
    }
  },
);

t.test(
  'an RBAC rule with resourceNames does not permit deletecollection, and an impersonated gRPC list is authorized as the impersonated user',
  async (t) => {
    const rules = [rule(['deletecollection'], ['configmaps'], { resourceNames: ['one'] })];
    await made(rolesIn('team', 'roles'), { metadata: { name: 'sweeper' }, rules });
    await made(rolesIn('team', 'rolebindings'), binding('sweeper', roleRef('Role', 'sweeper'), user('sweeper')));
    const path = `${inNamespace('team', 'configmaps')}?fieldSelector=metadata.name%3Done`;
    t.equal((await (await as('sweeper')).remove(path)).code, 403);
    const grpc = grpcClient(cluster, cluster.admin);
    t.teardown(() => grpc.close());
    const [ref, metadata] = [{ version: 'v1', resource: 'secrets' }, { 'impersonate-user': 'jane' }];
    await t.rejects(grpc.resources.List({ ref }, { metadata }), { message: /User "jane" cannot list/u });
  },
);

t.test(
  'a kubelet can read only the Secrets that the pods on its node reference, and can list only its own pods',
  async (t) => {
    const kubelet = await as('system:node:n1', ['system:nodes']);
    const secrets = inNamespace('team', 'secrets');
    for (const name of ['named', 'other', 'elsewhere']) await made(secrets, { metadata: { name } });
    t.equal((await kubelet.get(`${secrets}/named`)).code, 403);
    const mounting = (secretName: string, nodeName: string) => ({
      nodeName,
      volumes: [{ name: 'v', secret: { secretName } }],
    });
    await made(inNamespace('team', 'serviceaccounts'), { metadata: { name: 'default' } });
    await made(inNamespace('team', 'pods'), pod('here', mounting('named', 'n1')));
    await made(inNamespace('team', 'pods'), pod('there', mounting('elsewhere', 'n2')));
    t.equal((await kubelet.get(`${secrets}/named`)).code, 200, 'at once');
    t.equal((await kubelet.get(`${secrets}?fieldSelector=metadata.name%3Dnamed`)).code, 200, 'also as a list of one');
    const refused = await kubelet.get(`${secrets}/elsewhere`);
    t.match(refused.json, { code: 403, message: /no relationship found between node 'n1' and this object/ });
    for (const path of [
      secrets,
      '/api/v1/secrets',
      `${secrets}/other`,
      '/api/v1/pods',
      '/api/v1/nodes',
      '/api/v1/nodes/n2',
    ]) {
      t.equal((await kubelet.get(path)).code, 403, path);
    }
    t.equal((await kubelet.get('/api/v1/pods?fieldSelector=spec.nodeName%3Dn1')).code, 200);
    t.equal((await kubelet.get('/api/v1/pods?fieldSelector=spec.nodeName%3Dn2')).code, 403);
    t.equal((await kubelet.get('/api/v1/services')).code, 200);
  },
);

t.test(
  'the default ClusterRoles and bindings exist, and a starting API server restores them unless autoupdate is false',
  async (t) => {
    const roles = `${rbac}/clusterroles`;
    t.match((await admin.get(`${roles}/view`)).json, {
      metadata: { labels: { 'rbac.authorization.k8s.io/aggregate-to-edit': 'true' } },
    });
    await admin.patch(`${roles}/system:kube-dns`, { rules: [rule(['get'], ['pods'])] });
    await admin.patch(`${roles}/system:discovery`, {
      metadata: { annotations: { 'rbac.authorization.kubernetes.io/autoupdate': 'false' } },
      rules: [],
    });
    await admin.remove(`${rbac}/clusterrolebindings/system:basic-user`);
    await cluster.another();
    t.match((await admin.get(`${roles}/system:kube-dns`)).text, /"pods".*"endpoints"/, 'what was added stays');
    t.notMatch((await admin.get(`${roles}/system:discovery`)).text, /openapi/, 'what is not to be kept is left alone');
    t.equal((await admin.get(`${rbac}/clusterrolebindings/system:basic-user`)).code, 200);
  },
);

t.test(
  "a kubelet cannot patch the status of another node's pod, and a kubelet whose username has no node name cannot create a Node",
  async (t) => {
    const kubelet = await as('system:node:n1', ['system:nodes']);
    const copy = [{ op: 'copy', from: '/spec/volumes/0/secret/secretName', path: '/kind' }];
    const copied = await kubelet.patch(
      `${inNamespace('team', 'pods')}/there/status`,
      copy,
      'application/json-patch+json',
    );
    t.equal(copied.code, 403);
    await made(
      `${rbac}/clusterrolebindings`,
      binding('nameless', roleRef('ClusterRole', 'cluster-admin'), user('system:node:')),
    );
    const nameless = await as('system:node:', ['system:nodes']);
    t.match((await nameless.create('/api/v1/nodes', { metadata: { name: 'n9' } })).json, {
      message: /could not determine node/u,
    });
  },
);
