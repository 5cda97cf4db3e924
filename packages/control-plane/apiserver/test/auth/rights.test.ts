/**
 * A property test that no sequence of permitted RBAC writes gives any user a permission that the writer did not have.
 * After each write, a slow reference model reads all roles and bindings and lists each user's permissions, inside and
 * outside the test namespace. The model resolves aggregated ClusterRoles itself, as the aggregation controller would.
 */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';
import t from 'tap';
import type { ClusterRole, RoleBinding, rbacV1 } from '@flotilla/api';
import { type RestClient, startCluster } from '../support/cluster.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const admin = cluster.client();

const apiGroup = 'rbac.authorization.k8s.io';
const people = ['ann', 'bob', 'cid'] as const;
const atoms = ['get', 'delete', 'patch'].flatMap((verb) =>
  ['pods', 'secrets', 'pods/log', 'services'].flatMap((resource) =>
    ['a', 'b', 'c'].map((name) => ({ verb, resource, name })),
  ),
);

/**
 * An RBAC rule that allows writing roles and bindings. It omits the verbs `escalate` and `bind`, which would let a user
 * grant permissions that the user does not hold.
 */
const keeper: rbacV1.PolicyRule = {
  verbs: ['get', 'create', 'update', 'patch', 'delete'],
  apiGroups: [apiGroup],
  resources: ['roles', 'rolebindings', 'clusterroles', 'clusterrolebindings'],
};

const ruleArbitrary = fc.record({
  verbs: fc.subarray(['get', 'delete', '*'], { minLength: 1, maxLength: 2 }),
  apiGroups: fc.constant(['']),
  resources: fc.subarray(['pods', 'secrets', 'pods/log', '*'], { minLength: 1, maxLength: 2 }),
  resourceNames: fc.constantFrom<string[]>([], ['a'], ['a', 'b']),
});
const who = fc.constantFrom(...people);
const kind = fc.constantFrom('Role', 'ClusterRole');
/**
 * The role names that a generated write may use. Each user starts with a Role and a ClusterRole named after that user.
 */
const name = fc.constantFrom('r1', ...people);
const write = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant('role' as const),
      who,
      kind,
      name,
      rules: fc.array(ruleArbitrary, { maxLength: 2 }),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({ type: fc.constant('bind' as const), who, kind, name, to: who, isEverywhere: fc.boolean() }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('gather' as const), who, name }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('remove' as const), who, kind, name }) },
);
type Step = typeof write extends fc.Arbitrary<infer S> ? S : never;

const rbac = `/apis/${apiGroup}/v1`;
const inside = `${rbac}/namespaces/default`;
const rolesOf = (roleKind: string): string => (roleKind === 'Role' ? `${inside}/roles` : `${rbac}/clusterroles`);
const [ownBindings, clusterBindings] = [`${inside}/rolebindings`, `${rbac}/clusterrolebindings`];
const collections = [rolesOf('Role'), rolesOf('ClusterRole'), ownBindings, clusterBindings];
/**
 * The labels on every object that this test creates. An aggregated ClusterRole selects these labels, so it gets the
 * rules of all the test's ClusterRoles.
 */
const labels = { test: 'rights' };
const selected = (path: string): string => `${path}?labelSelector=test%3Drights`;

function atomsOf({ apiGroups = [], verbs, resources = [], resourceNames = [] }: rbacV1.PolicyRule): readonly string[] {
  const has = (words: readonly string[], word: string): boolean => words.includes(word) || words.includes('*');
  return atoms
    .filter(({ verb, resource }) => apiGroups.includes('') && has(verbs, verb) && has(resources, resource))
    .filter((atom) => resourceNames.length === 0 || resourceNames.includes(atom.name))
    .map((atom) => `${atom.verb} ${atom.resource} ${atom.name}`);
}

/** Returns each user's permissions, keyed by user name. They are computed from all the test's roles and bindings. */
async function rights(): Promise<ReadonlyMap<string, ReadonlySet<string>>> {
  const lists = await Promise.all(collections.map(async (path) => (await admin.get(selected(path))).json.items));
  const [roles, clusterRoles, ...bindings] = lists as unknown as [ClusterRole[], ClusterRole[], ...RoleBinding[][]];
  const found = new Map(people.map((one) => [one as string, new Set<string>()]));
  for (const { metadata, roleRef, subjects = [] } of bindings.flat()) {
    const role = (roleRef.kind === 'Role' ? roles : clusterRoles).find((one) => one.metadata.name === roleRef.name);
    const rules = (role?.aggregationRule ? clusterRoles : [role]).flatMap((one) => one?.rules ?? []);
    const places = metadata.namespace === undefined ? ['inside', 'outside'] : ['inside'];
    const given = rules.flatMap(atomsOf).flatMap((atom) => places.map((place) => `${atom} ${place}`));
    for (const subject of subjects) for (const right of given) found.get(subject.name)?.add(right);
  }
  return found;
}

async function carriedOut(client: RestClient, step: Step): Promise<number> {
  const metadata = { name: step.name, labels };
  const put = async (path: string, body: object): Promise<number> =>
    (await client.send(`${path}/${step.name}`, { method: 'PUT', body })).code;
  const written = async (path: string, body: object): Promise<number> => {
    const { code } = await client.create(path, body);
    return code === 409 ? put(path, body) : code;
  };
  switch (step.type) {
    case 'role':
      return written(rolesOf(step.kind), { metadata, rules: step.rules });
    case 'gather':
      return written(rolesOf('ClusterRole'), {
        metadata,
        aggregationRule: { clusterRoleSelectors: [{ matchLabels: labels }] },
      });
    case 'bind': {
      const path = step.isEverywhere && step.kind === 'ClusterRole' ? clusterBindings : ownBindings;
      const roleRef = { apiGroup, kind: step.kind, name: step.name };
      const subjects = [{ kind: 'User', apiGroup, name: step.to }];
      return (await client.create(path, { metadata: { generateName: 'b-', labels }, roleRef, subjects })).code;
    }
    case 'remove':
      return (await client.remove(`${rolesOf(step.kind)}/${step.name}`)).code;
  }
}

/**
 * Resets the roles and bindings. Each user gets a Role and a ClusterRole. Both contain one rule from `first`, and the
 * rule `keeper`, which allows writing roles and bindings.
 */
async function begin(first: readonly rbacV1.PolicyRule[]): Promise<void> {
  for (const path of collections) await admin.remove(selected(path));
  for (const [index, one] of people.entries()) {
    for (const [offset, roleKind] of ['Role', 'ClusterRole'].entries()) {
      const rules = [keeper, ...first.slice(2 * index + offset, 2 * index + offset + 1)];
      await admin.create(rolesOf(roleKind), { metadata: { name: one, labels }, rules });
      await carriedOut(admin, {
        type: 'bind',
        who: one,
        kind: roleKind as 'Role',
        name: one,
        to: one,
        isEverywhere: true,
      });
    }
  }
}

t.test('no sequence of permitted RBAC writes gives a user a permission that the writer did not hold', async (t) => {
  const clients = new Map<string, RestClient>();
  for (const one of people) clients.set(one, cluster.client(await cluster.authority.client(one)));
  const seen = new Set<string>();
  await fc.assert(
    fc.asyncProperty(
      fc.array(ruleArbitrary, { minLength: 6, maxLength: 6 }),
      fc.array(write, { minLength: 25, maxLength: 25 }),
      async (first, writes) => {
        await begin(first);
        let before = await rights();
        for (const step of writes) {
          const isPermitted = (await carriedOut(clients.get(step.who) as RestClient, step)) < 300;
          seen.add(`${step.type}${'kind' in step ? ` ${step.kind}` : ''} ${isPermitted ? 'permitted' : 'refused'}`);
          if (!isPermitted) continue;
          const after = await rights();
          for (const [one, now] of after) {
            const had = new Set([...(before.get(one) ?? []), ...(before.get(step.who) ?? [])]);
            const gained = [...now].filter((right) => !had.has(right));
            if (gained.length > 0) throw new Error(`${one} gained ${gained.join(', ')} by ${JSON.stringify(step)}`);
          }
          before = after;
        }
      },
    ),
    { numRuns: sized({ small: 4, full: 20 }), seed },
  );
  const wanted = ['role', 'bind'].flatMap((type) =>
    ['Role', 'ClusterRole'].flatMap((of) => [`${type} ${of} permitted`, `${type} ${of} refused`]),
  );
  t.same(
    [...wanted, 'gather refused'].filter((one) => !seen.has(one)),
    [],
    'the sequences had each outcome',
  );
});
