/** Tests impersonation that is limited to certain requests. */
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

const cluster = await startCluster({ authorizationModes: ['Node', 'RBAC'] });
t.teardown(() => cluster.stop());
const admin = cluster.client();
const deputy = cluster.client(await cluster.authority.client('deputy', []));
const rbac = '/apis/rbac.authorization.k8s.io/v1';

async function grant(name: string, user: string, rules: readonly object[]): Promise<void> {
  await admin.create(`${rbac}/clusterroles`, { metadata: { name }, rules });
  const subjects = [{ kind: 'User', name: user }];
  await admin.create(`${rbac}/clusterrolebindings`, {
    metadata: { name },
    roleRef: { kind: 'ClusterRole', name },
    subjects,
  });
}

const rule = (verb: string, resource: string, more: object = {}) => ({
  verbs: [verb],
  apiGroups: [''],
  resources: [resource],
  ...more,
});
const identity = (mode: string, resource: string, ...resourceNames: readonly string[]) =>
  rule(`impersonate:${mode}`, resource, { apiGroups: ['authentication.k8s.io'], resourceNames });

async function codeOf(resource: string, user: string, ...groups: readonly string[]): Promise<number> {
  const headers = { 'impersonate-user': user, 'impersonate-group': [...groups] };
  return (await deputy.send(`/api/v1/${resource}`, { headers })).code;
}

t.test('a deputy may act as a user only in the requests that both it and the user are allowed', async (t) => {
  await grant('jane', 'jane', [rule('list', 'pods'), rule('list', 'secrets')]);
  await grant('joe', 'joe', [rule('list', 'pods')]);
  const lists = ['pods', 'configmaps'].map((resource) => rule('impersonate-on:user-info:list', resource));
  await grant('deputy', 'deputy', [identity('user-info', 'users', 'jane'), identity('user-info', 'groups'), ...lists]);
  t.equal(await codeOf('pods', 'jane'), 200);
  t.equal(await codeOf('pods', 'jane', 'staff'), 200);
  t.equal(await codeOf('secrets', 'jane'), 403, 'the deputy may not ask for this');
  t.equal(await codeOf('configmaps', 'jane'), 403, 'the user may not read this');
  t.equal(await codeOf('pods', 'joe'), 403);
  t.equal(await codeOf('pods', 'jane', 'system:masters'), 403);
});

t.test('a node is impersonated only in a mode for nodes, and with no groups but its own', async (t) => {
  const list = (mode: string) => rule(`impersonate-on:${mode}:list`, 'services');
  await grant('others', 'deputy', [
    identity('user-info', 'users'),
    list('user-info'),
    identity('associated-node', 'nodes'),
    list('associated-node'),
  ]);
  t.equal(await codeOf('services', 'system:node:n1'), 403);
  t.equal(await codeOf('services', 'system:node:n1', 'system:nodes'), 403);
  await grant('nodes', 'deputy', [identity('arbitrary-node', 'nodes', 'n1'), list('arbitrary-node')]);
  t.equal(await codeOf('services', 'system:node:n1'), 200);
  t.equal(await codeOf('services', 'system:node:n2'), 403);
  t.equal(await codeOf('services', 'system:node:n1', 'staff'), 403);
});
