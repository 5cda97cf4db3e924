/**
 * Tests the review APIs: TokenReview, SelfSubjectReview, SelfSubjectRulesReview and the three kinds of access review.
 */
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { createKubectl, hasKubectl } from '../support/kubectl.ts';

const cluster = await startCluster({ tokenFile: { path: 'tokens', text: 'secret,jane,1,"team"' } });
t.teardown(() => cluster.stop());
const client = cluster.client();
const node = await cluster.authority.client('system:node:a', ['system:nodes']);

t.test(
  "kubectl auth whoami and kubectl auth can-i report the user's identity and permissions",
  { skip: !hasKubectl && 'no kubectl' },
  async (t) => {
    const kubectl = await createKubectl(cluster.server.address, cluster.authority.ca, node);
    t.teardown(() => kubectl.remove());
    const run = async (command: string): Promise<string> => (await kubectl.run(command.split(' '))).stdout;
    t.match(await run('auth whoami'), /Username +system:node:a\nGroups +\[system:nodes system:authenticated\]/);
    t.equal(await run('auth can-i list services'), 'yes\n');
    t.equal(await run('auth can-i delete namespaces'), 'no\n');
    t.match(await run('auth can-i --list'), /selfsubjectreviews.authentication.k8s.io +\[\] +\[\] +\[create\]/);
  },
);

t.test("a SubjectAccessReview reports another user's access, and creating one requires permission", async (t) => {
  const reviews = '/apis/authorization.k8s.io/v1/subjectaccessreviews';
  const resourceAttributes = { verb: 'delete', resource: 'nodes' };
  const ask = async (spec: unknown): Promise<unknown> => (await client.create(reviews, { spec })).json.status;
  t.match(await ask({ user: 'jane', groups: ['system:masters'], resourceAttributes }), { allowed: true });
  t.match(await ask({ user: 'jane', resourceAttributes }), { allowed: false });
  t.equal((await client.create(reviews, { spec: { user: 'jane' } })).code, 422);
  const proxy = cluster.client(await cluster.authority.client('system:kube-proxy'));
  t.equal((await proxy.create(reviews, { spec: { user: 'jane', resourceAttributes } })).code, 403);
});

t.test(
  'an access review with a malformed selector is rejected, but an unknown selector operator only causes an evaluationError',
  async (t) => {
    const ask = async (selectors: object, metadata = {}) => {
      const spec = { resourceAttributes: { verb: 'list', resource: 'pods', ...selectors } };
      return (await client.create('/apis/authorization.k8s.io/v1/selfsubjectaccessreviews', { metadata, spec })).json;
    };
    const refused = await ask(
      { fieldSelector: {}, labelSelector: { requirements: [{ key: 'a', operator: 'In' }] } },
      { name: 'a' },
    );
    t.strictSame(
      refused.details.causes.map(({ field }) => field),
      [
        'spec.resourceAttributes.fieldSelector.requirements',
        'spec.resourceAttributes.labelSelector.requirements[0].values',
        'metadata',
      ],
    );
    t.strictSame((await ask({ labelSelector: { requirements: [{ key: 'a', operator: 'Newer' }] } })).status, {
      allowed: true,
      evaluationError: 'spec.resourceAttributes.labelSelector ignored due to parse error',
    });
    const requirements = ['Exists', 'Newer'].map((operator) => ({ key: 'a', operator }));
    t.match((await ask({ labelSelector: { requirements } })).status, { evaluationError: /partially ignored/u });
  },
);

t.test('a review is echoed without its duplicate owner references', async (t) => {
  const owner = { apiVersion: 'v1', kind: 'ConfigMap', name: 'a', uid: 'u' };
  const review = { metadata: { ownerReferences: [owner, owner] }, spec: { token: 'secret' } };
  const { json } = await client.create('/apis/authentication.k8s.io/v1/tokenreviews', review);
  t.match(json.metadata, { ownerReferences: { length: 1 } });
});

t.test(
  'SelfSubjectReview and SelfSubjectRulesReview responses do not echo the submitted metadata and spec',
  async (t) => {
    const metadata = { labels: { a: 'b' } };
    const self = await client.create('/apis/authentication.k8s.io/v1/selfsubjectreviews', { metadata });
    t.match(self.json.metadata, { labels: undefined, creationTimestamp: /^\d{4}-/ });
    const rules = await client.create('/apis/authorization.k8s.io/v1/selfsubjectrulesreviews', {
      metadata,
      spec: { namespace: 'default' },
    });
    t.strictSame([rules.json.metadata.labels, rules.json.spec], [undefined, {}]);
  },
);

t.test(
  'a TokenReview returns the user of a valid token, and never reports an invalid token as authenticated',
  async (t) => {
    const ask = async (token: string): Promise<unknown> =>
      (await client.create('/apis/authentication.k8s.io/v1/tokenreviews', { spec: { token } })).json.status;
    t.match(await ask('secret'), { authenticated: true, user: { username: 'jane' } });
    t.notMatch(await ask('wrong'), { authenticated: true });
    const claimed = { spec: { token: 'wrong' }, status: { authenticated: true, user: { groups: ['a'] } } };
    const { status } = (await client.create('/apis/authentication.k8s.io/v1/tokenreviews', claimed)).json;
    t.match(status, { user: { groups: ['a'] } });
    t.notMatch(status, { authenticated: true });
  },
);

t.test('a LocalSubjectAccessReview can check access only within its own namespace', async (t) => {
  const apiGroup = 'rbac.authorization.k8s.io';
  const rules = [
    { apiGroups: ['authorization.k8s.io'], resources: ['localsubjectaccessreviews'], verbs: ['create'] },
    { apiGroups: [''], resources: ['pods'], verbs: ['get'] },
  ];
  const metadata = { name: 'asker' };
  await client.create(`/apis/${apiGroup}/v1/namespaces/default/roles`, { metadata, rules });
  await client.create(`/apis/${apiGroup}/v1/namespaces/default/rolebindings`, {
    metadata,
    roleRef: { apiGroup, kind: 'Role', name: 'asker' },
    subjects: ['ann', 'jane'].map((name) => ({ apiGroup, kind: 'User', name })),
  });
  const ann = cluster.client(await cluster.authority.client('ann'));
  const ask = async (at: string, spec: object): Promise<unknown> => {
    const path = `/apis/authorization.k8s.io/v1/namespaces/${at}/localsubjectaccessreviews`;
    const { code, json } = await ann.create(path, { spec: { user: 'jane', ...spec } });
    return code === 201 ? json.status : code;
  };
  const about = (verb: string, namespace: string) => ({ resourceAttributes: { verb, resource: 'pods', namespace } });
  t.has(await ask('default', about('get', 'default')), { allowed: true });
  t.has(await ask('default', about('delete', 'default')), { allowed: false });
  t.equal(await ask('kube-system', about('get', 'kube-system')), 403);
  t.equal(await ask('default', about('get', 'kube-system')), 422);
  t.equal(await ask('default', about('get', '')), 422);
  t.equal(await ask('default', { nonResourceAttributes: { verb: 'get', path: '/metrics' } }), 422);
});

t.test(
  'a write to a version or resource that is not served gets 404 if the user may write that resource',
  async (t) => {
    const user = cluster.client(await cluster.authority.client('jane'));
    t.equal((await user.create('/apis/authentication.k8s.io/v1alpha1/selfsubjectreviews', {})).code, 404);
    t.match((await user.create('/apis/invented.example.com/v7/namespaces/default/things', {})).json, {
      code: 403,
      message: 'cannot create resource "things" in API group "invented.example.com" in the namespace "default"',
    });
    t.notMatch((await client.get('/metrics')).text, /invented|v7|things/u, 'a client cannot choose metric labels');
  },
);
