/**
 * These tests check the permissions in a parent cluster: the add-on's RBAC roles, and its admission policies on a real
 * API server.
 */
import type { rbacV1 } from '@flotilla/api';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { until } from '@flotilla/base/test/support/until';
import { controllerRules, electionName, hubRegistration, hubInstallationObjects } from '@flotilla/multicluster';
import t from 'tap';

const installed = hubInstallationObjects({ controller: 'controller', hub: 'hub' });
const objectsOfKind = <T>(...kinds: string[]) =>
  installed
    .filter(({ type }) => kinds.includes(type.kind))
    .map(({ type, object }) => ({ ...object, kind: type.kind }) as T);
const roles = objectsOfKind<rbacV1.Role>('Role', 'ClusterRole');

/** Returns the verbs that the rules allow, keyed by `RESOURCE[.GROUP][ NAME]`. */
function rightsIn(rules: readonly rbacV1.PolicyRule[] = []): Record<string, string> {
  const rights: Record<string, string> = {};
  for (const { apiGroups = [], resources = [], resourceNames = [], verbs } of rules) {
    const groups = apiGroups.map((group) => group && `.${group}`);
    for (const key of groups.flatMap((group) =>
      resources.map((resource) => [resource + group, ...resourceNames].join(' ')),
    ))
      rights[key] = [rights[key] ?? [], verbs].flat().join(' ');
  }
  return rights;
}

const read = 'get list watch';
const visit = { 'sockets/proxy.proxies.clusternet.io': 'get create update patch delete' };

t.test(
  "the multicluster add-on's role bindings grant each user and group exactly the permissions that it needs",
  async (t) => {
    const granted = objectsOfKind<rbacV1.RoleBinding>('RoleBinding', 'ClusterRoleBinding').map(
      ({ metadata, roleRef, subjects = [] }) => {
        const role = roles.find(
          (one) =>
            one.kind === roleRef.kind &&
            one.metadata.name === roleRef.name &&
            one.metadata.namespace === metadata.namespace,
        );
        return [
          `${subjects.map(({ kind, name }) => `${kind} ${name}`).join()} in ${metadata.namespace ?? 'the cluster'}`,
          rightsIn(role?.rules),
        ];
      },
    );
    t.strictSame(Object.fromEntries(granted), {
      'User controller in clusternet-system': { 'leases.coordination.k8s.io': read },
      'User controller in clusternet-children': {
        configmaps: 'get create delete',
        secrets: 'get create delete',
        serviceaccounts: 'get create delete',
      },
      'User hub in the cluster': {
        ...visit,
        'clusterregistrationrequests.clusters.clusternet.io': `${read} create delete`,
        'manifests.apps.clusternet.io': `${read} create update delete`,
        namespaces: 'get',
        'customresourcedefinitions.apiextensions.k8s.io': 'list',
        'subjectaccessreviews.authorization.k8s.io': 'create',
      },
      'User hub in clusternet-system': { 'leases.coordination.k8s.io': `${read} create patch` },
      'User hub in clusternet-children': { secrets: 'get' },
      'Group system:bootstrappers:clusternet:register-cluster-token in the cluster': {
        'registrations.proxies.clusternet.io': 'create',
      },
      'Group system:serviceaccounts:clusternet-children in the cluster': { 'sockets.proxies.clusternet.io': 'get' },
    });
  },
);

t.test(
  'the role clusternet:child cannot create objects or write specs, and clusternet:visitor can only read clusters and proxy to them',
  async (t) => {
    const rightsOfRole = (name: string) =>
      rightsIn(roles.find(({ kind, metadata }) => `${kind}/${metadata.name}` === `ClusterRole/${name}`)?.rules);
    t.strictSame(rightsOfRole('clusternet:child'), {
      'managedclusters.clusters.clusternet.io': 'get delete',
      'managedclusters/status.clusters.clusternet.io': 'update',
      'descriptions.apps.clusternet.io': read,
      'descriptions/status.apps.clusternet.io': 'update',
      'helmreleases.apps.clusternet.io': read,
      'helmreleases/status.apps.clusternet.io': 'update',
      secrets: 'get',
    });
    t.strictSame(rightsOfRole('clusternet:visitor'), { ...visit, 'managedclusters.clusters.clusternet.io': read });
  },
);

t.test(
  'the multicluster controller can bind only the ClusterRole clusternet:child, and cannot list Secrets',
  async (t) => {
    const inApps = (verbs: string, ...resources: string[]) =>
      Object.fromEntries(resources.map((one) => [`${one}.apps.clusternet.io`, verbs]));
    t.equal(electionName, 'flotilla-multicluster');
    t.strictSame(rightsIn(controllerRules), {
      'clusterregistrationrequests.clusters.clusternet.io': `${read} delete`,
      'clusterregistrationrequests/status.clusters.clusternet.io': 'update',
      'managedclusters.clusters.clusternet.io': `${read} create patch`,
      'managedclusters/status.clusters.clusternet.io': `${read} create patch`,
      namespaces: 'get create delete',
      'rolebindings.rbac.authorization.k8s.io': 'create',
      'clusterroles.rbac.authorization.k8s.io clusternet:child': 'bind',
      ...inApps(read, 'subscriptions', 'manifests', 'helmcharts', 'localizations', 'globalizations'),
      ...inApps('update', 'subscriptions/status'),
      ...inApps(`${read} create patch delete`, 'bases', 'descriptions', 'helmreleases'),
      secrets: 'get create patch delete',
      events: 'create patch update',
    });
  },
);

t.test("hubRegistration returns low-priority APIServices that route the hub's API groups to 127.0.0.1", async (t) => {
  const service = { namespace: 'clusternet-system', name: 'clusternet-hub' };
  const common = {
    version: 'v1alpha1',
    service: { ...service, port: 7443 },
    caBundle: 'UEVN',
    groupPriorityMinimum: 1,
    versionPriority: 1,
  };
  t.strictSame(
    hubRegistration({ port: 7443, authority: 'PEM' }).map(({ type, object }) => [type.kind, object]),
    [
      ['Service', { metadata: service, spec: { type: 'ExternalName', externalName: '127.0.0.1' } }],
      ['APIService', { metadata: { name: 'v1alpha1.shadow' }, spec: { group: 'shadow', ...common } }],
      [
        'APIService',
        { metadata: { name: 'v1alpha1.proxies.clusternet.io' }, spec: { group: 'proxies.clusternet.io', ...common } },
      ],
    ],
  );
});

t.test(
  'the multicluster admission policies are installed before the CRDs that they protect, and fail closed',
  async (t) => {
    const kinds = installed.map(({ type }) => type.kind);
    t.ok(kinds.lastIndexOf('ValidatingAdmissionPolicyBinding') < kinds.indexOf('CustomResourceDefinition'));
    const policies = objectsOfKind<{ spec: { failurePolicy: string } }>('ValidatingAdmissionPolicy');
    t.strictSame([...new Set(policies.map(({ spec }) => spec.failurePolicy))], ['Fail']);
  },
);

t.test(
  'the multicluster admission policies keep a tenant from deploying privileged kinds or deploying to other namespaces',
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.stop());
    const admin = cluster.client();
    const create = async (path: string, body: object): Promise<void> => {
      const { code, text } = await admin.create(path, body);
      if (code !== 201) throw new Error(`POST ${path}: ${text}`);
    };
    for (const { type, object } of installed) {
      const namespace = object.metadata.namespace ? `/namespaces/${object.metadata.namespace}` : '';
      await create(`/${type.group ? 'apis' : 'api'}/${type.apiVersion}${namespace}/${type.plural}`, object);
    }
    const rbac = '/apis/rbac.authorization.k8s.io/v1';
    const rules = [
      { verbs: ['*'], apiGroups: ['apps.clusternet.io', 'clusters.clusternet.io'], resources: ['*'] },
      { verbs: ['get'], apiGroups: [''], resources: ['secrets'], resourceNames: ['login'] },
    ];
    const bindingFor = (name: string) => ({
      metadata: { name },
      roleRef: { kind: 'ClusterRole', name: 'deployer' },
      subjects: [{ kind: 'User', name }],
    });
    await create(`${rbac}/clusterroles`, { metadata: { name: 'deployer' }, rules });
    await create(`${rbac}/namespaces/default/rolebindings`, bindingFor('tenant'));
    await create(`${rbac}/clusterrolebindings`, bindingFor('fleet'));

    const verdictOn = async (user: string, path: string, options: object): Promise<string> => {
      const { code, json } = await admin.send(`${path}?dryRun=All`, {
        headers: { 'impersonate-user': user },
        ...options,
      });
      return code < 300 ? 'allowed' : `${code} ${json.message.replace(/.*denied request: /, '')}`;
    };
    const verdict = (user: string, kind: string, fields: object, namespace = 'default') => {
      const apiVersion = kind === 'ManagedCluster' ? 'clusters.clusternet.io/v1beta1' : 'apps.clusternet.io/v1alpha1';
      const body = { apiVersion, kind, metadata: { name: 'new' }, ...fields };
      return verdictOn(user, `/apis/${apiVersion}/namespaces/${namespace}/${kind.toLowerCase()}s`, {
        method: 'POST',
        body,
      });
    };
    const feed = { apiVersion: 'v1', kind: 'ConfigMap', namespace: 'default', name: 'web' };
    const subscription = (fields: object) => ({ spec: { subscribers: [], feeds: [feed, { ...feed, ...fields }] } });
    const chart = { repo: 'https://charts.example', chart: 'web', targetNamespace: 'shop' };
    const manifest = { template: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'web' } } };
    const privileged =
      'HelmChart, Role, RoleBinding, ResourceQuota, LimitRange, Endpoints, EndpointSlice, CSIStorageCapacity';
    const only = '403 only a user who may create descriptions.apps.clusternet.io in all namespaces may';
    const mayNotSubscribe = `${only} subscribe to a ${privileged}, or to a feed outside the Subscription's namespace`;
    // Everything is installed in order, so the test waits only until the last CRD is served and the last admission policy
    // is enforced.
    await until(async () => (await admin.get('/apis/apps.clusternet.io/v1alpha1/globalizations')).code, {
      equals: 200,
    });
    await until(() => verdict('fleet', 'Manifest', manifest), {
      equals: '403 Manifests belong in the namespace clusternet-reserved',
    });

    t.equal(await verdict('fleet', 'Manifest', manifest, 'clusternet-reserved'), 'allowed');
    t.equal(await verdict('tenant', 'Subscription', subscription({})), 'allowed');
    for (const fields of [{ namespace: 'kube-system' }, { namespace: undefined }, { kind: 'RoleBinding' }]) {
      t.equal(await verdict('tenant', 'Subscription', subscription(fields)), mayNotSubscribe);
      t.equal(await verdict('fleet', 'Subscription', subscription(fields)), 'allowed');
    }
    const forAdministrators = {
      ManagedCluster: { clusterId: '0a1b2c3d-0000-4000-8000-123456789abc' },
      Base: { feeds: [] },
      Description: { deployer: 'Generic', feed, raw: ['e30='] },
      HelmRelease: chart,
      HelmChart: chart,
    };
    for (const [kind, spec] of Object.entries(forAdministrators))
      t.strictSame(
        [await verdict('tenant', kind, { spec }), await verdict('fleet', kind, { spec })],
        [`${only} write this kind`, 'allowed'],
        kind,
      );
    const pullingWith = (name: string) =>
      verdict('fleet', 'HelmChart', { spec: { ...chart, chartPullSecret: { name } } });
    t.strictSame(
      [await pullingWith('login'), await pullingWith('other')],
      ['allowed', '403 this user may not read the chartPullSecret'],
    );

    const subscriptions = '/apis/apps.clusternet.io/v1alpha1/namespaces/default/subscriptions';
    const identity = { apiVersion: 'apps.clusternet.io/v1alpha1', kind: 'Subscription', metadata: { name: 'roles' } };
    await create(subscriptions, { ...identity, ...subscription({ kind: 'Role' }) });
    const patching = (body: object) =>
      verdictOn('tenant', `${subscriptions}/roles`, { method: 'PATCH', type: 'application/merge-patch+json', body });
    t.equal(
      await patching({ metadata: { labels: { a: 'b' } } }),
      'allowed',
      'an update that leaves the spec alone is not checked',
    );
    t.equal(await patching({ spec: { subscribers: [{ clusterAffinity: {} }] } }), mayNotSubscribe);
  },
);
