/**
 * Tests the cost of an RBAC authorization decision. The cost is counted in grants visited, because timings are
 * unreliable on a busy machine.
 */
import {
  type ClusterRole,
  type KubeObject,
  type Resource,
  type RoleBinding,
  clusterRoles,
  roleBindings,
} from '@flotilla/api';
import t from 'tap';
import type { Attributes } from '../../dist/request/attributes.js';
import { rbacMode } from '../../dist/authorization/rbac.js';
import { ruleAllows } from '../../dist/authorization/rules.js';
import { type RoleIndex, createRoleIndex } from '../../dist/authorization/role-index.js';
import type { KindCaches } from '../../dist/cache/kind-caches.js';
import { type Version, createObjectVersion } from '../../dist/cache/version.js';

const apiGroup = 'rbac.authorization.k8s.io';
const users = 10_000;
const namespaces = 100;

const role: ClusterRole = {
  apiVersion: `${apiGroup}/v1`,
  kind: 'ClusterRole',
  metadata: { name: 'reader' },
  rules: [{ apiGroups: [''], resources: ['pods'], verbs: ['get'] }],
};

/** Builds the RoleBinding that lets the user with the given number read pods in one namespace. */
const bindingOf = (user: number): RoleBinding => ({
  apiVersion: `${apiGroup}/v1`,
  kind: 'RoleBinding',
  metadata: { name: `b${user}`, namespace: `n${user % namespaces}` },
  roleRef: { apiGroup, kind: 'ClusterRole', name: 'reader' },
  subjects: [{ apiGroup, kind: 'User', name: `u${user}` }],
});

/** Returns fake watch caches that already contain the given objects. */
function cachesWith(objects: ReadonlyMap<Resource, readonly KubeObject[]>): KindCaches {
  const of = (resource: Resource) => ({
    follow({ onState }: { onState(versions: readonly Version[]): void }) {
      const versions = (objects.get(resource) ?? []).map((object) => {
        const { namespace, name } = object.metadata;
        const place = namespace === undefined ? name : `${namespace}/${name}`;
        return createObjectVersion(resource, resource.storagePrefix + place, object, 1);
      });
      onState(versions);
    },
  });
  return { of } as unknown as KindCaches;
}

t.test('an RBAC decision visits only the grants of the requesting user, even with 10,000 RoleBindings', (t) => {
  const bindings = Array.from({ length: users }, (_, user) => bindingOf(user));
  const roleIndex = createRoleIndex(
    cachesWith(
      new Map<Resource, readonly KubeObject[]>([
        [clusterRoles.resource, [role]],
        [roleBindings.resource, bindings],
      ]),
    ),
  );
  let looks = 0;
  const counted: RoleIndex = {
    visit: (user, namespace, see) =>
      roleIndex.visit(user, namespace, (rules, grant) => {
        looks++;
        return see(rules, grant);
      }),
  };
  const mode = rbacMode(counted);
  const attributes = (namespace: string): Attributes => ({
    type: 'resource',
    verb: 'get',
    group: '',
    resource: 'pods',
    subresource: '',
    namespace,
    name: 'x',
  });
  const startMs = performance.now();
  const verdicts = bindings.map(({ metadata }, user) => {
    const asked = { name: `u${user}`, groups: ['system:authenticated'] };
    const [own, other] = [metadata.namespace ?? '', 'elsewhere'].map((place) => mode.decide(asked, attributes(place)));
    return [own, other].map((decision) => (decision as { readonly verdict: string }).verdict).join();
  });
  t.comment(`${(((performance.now() - startMs) * 1_000) / (2 * users)).toFixed(1)} µs a decision`);
  t.same([...new Set(verdicts)], ['allowed,unknown']);
  t.equal(looks, users, 'one look for each user where he has a right, none elsewhere');
  t.end();
});

t.test(
  'ruleAllows matches a nonResourceURL that contains millions of asterisks without taking quadratic time',
  async (t) => {
    const stem = `/${'*'.repeat(2_000_000)}a`;
    const rule = { verbs: ['get'], nonResourceURLs: [`${stem}**`] };
    t.ok(ruleAllows(rule, { type: 'path', verb: 'get', path: `${stem}/b` }));
    t.notOk(ruleAllows(rule, { type: 'path', verb: 'get', path: '/healthz' }));
  },
);
