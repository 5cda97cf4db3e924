/**
 * The manifests that install the test's policy engine, modeled on the charts of cert-manager, Kyverno and Gatekeeper.
 * They contain a CRD, a ClusterRole that is aggregated by label, and webhooks that name a Service but have no
 * `caBundle`. The engine injects its CA once it runs.
 */
import type { KubernetesObject } from '@kubernetes/client-node';

export const namespace = 'guard-system';
export const group = 'guard.example.com';
export const constraintGroup = `constraints.${group}`;
export const accountName = 'guard';
export const configurationName = 'guard';
/** The DNS name in the serving certificate of the engine's webhooks. */
export const serviceHost = `guard.${namespace}.svc`;
/**
 * The label that exempts a namespace from the policy engine's rules. A webhook allows only the user `admin` to set it.
 */
export const ignoreLabel = `${group}/ignore`;

type Manifest = KubernetesObject & Readonly<Record<string, unknown>>;

const rbac = 'rbac.authorization.k8s.io';
const gathered = { [`rbac.${group}/aggregate-to-engine`]: 'true' };
const all = ['create', 'delete', 'get', 'list', 'patch', 'update', 'watch'];

function definition(plural: string, kind: string): Manifest {
  const spec = {
    type: 'object',
    properties: { kind: { type: 'string' }, message: { type: 'string' } },
  };
  const openAPIV3Schema = { type: 'object', properties: { spec } };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.${group}`, annotations: { 'helm.sh/resource-policy': 'keep' } },
    spec: {
      group,
      scope: 'Cluster',
      names: { plural, kind, singular: kind.toLowerCase(), categories: ['guard'] },
      versions: [
        { name: 'v1', served: true, storage: true, schema: { openAPIV3Schema }, subresources: { status: {} } },
      ],
    },
  };
}

function clusterRole(name: string, rules: readonly object[], more: object = {}): Manifest {
  return { apiVersion: `${rbac}/v1`, kind: 'ClusterRole', metadata: { name, ...more }, rules };
}

function webhook(name: string, path: string, resources: { readonly group: string; readonly resource: string }): object {
  return {
    name: `${name}.${group}`,
    clientConfig: { service: { namespace, name: 'guard', path, port: 443 } },
    rules: [
      {
        apiGroups: [resources.group],
        apiVersions: ['*'],
        operations: ['CREATE', 'UPDATE'],
        resources: [resources.resource],
      },
    ],
    failurePolicy: 'Fail',
    matchPolicy: 'Equivalent',
    sideEffects: 'None',
    timeoutSeconds: 10,
    admissionReviewVersions: ['v1'],
  };
}

/**
 * Returns all manifests of the policy engine's chart.
 * @param port the loopback port on which the engine's webhooks listen
 */
export function chart(port: number): readonly Manifest[] {
  const subjects = [{ kind: 'ServiceAccount', name: accountName, namespace }];
  const roleRef = { apiGroup: rbac, name: 'guard' };
  const registration = 'admissionregistration.k8s.io/v1';
  const templates = { group, resource: 'ruletemplates' };
  return [
    definition('ruletemplates', 'RuleTemplate'),
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: accountName, namespace } },
    {
      ...clusterRole('guard', []),
      aggregationRule: { clusterRoleSelectors: [{ matchLabels: gathered }] },
    },
    clusterRole(
      'guard:core',
      [
        { apiGroups: [group], resources: ['ruletemplates', 'ruletemplates/status'], verbs: all },
        { apiGroups: [constraintGroup], resources: ['*'], verbs: all },
        { apiGroups: ['apiextensions.k8s.io'], resources: ['customresourcedefinitions'], verbs: all },
        {
          apiGroups: ['admissionregistration.k8s.io'],
          resources: ['mutatingwebhookconfigurations', 'validatingwebhookconfigurations'],
          verbs: all,
        },
        { apiGroups: [rbac], resources: ['clusterroles'], resourceNames: ['guard'], verbs: ['get'] },
      ],
      { labels: gathered },
    ),
    {
      apiVersion: `${rbac}/v1`,
      kind: 'ClusterRoleBinding',
      metadata: { name: 'guard' },
      subjects,
      roleRef: { ...roleRef, kind: 'ClusterRole' },
    },
    {
      apiVersion: `${rbac}/v1`,
      kind: 'Role',
      metadata: { name: 'guard', namespace },
      rules: [
        { apiGroups: [''], resources: ['secrets'], verbs: ['create'] },
        { apiGroups: [''], resources: ['secrets'], resourceNames: ['guard-webhook-ca'], verbs: ['get', 'update'] },
        { apiGroups: ['coordination.k8s.io'], resources: ['leases'], verbs: ['create', 'get', 'update'] },
      ],
    },
    {
      apiVersion: `${rbac}/v1`,
      kind: 'RoleBinding',
      metadata: { name: 'guard', namespace },
      subjects,
      roleRef: { ...roleRef, kind: 'Role' },
    },
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'guard', namespace },
      spec: { ports: [{ name: 'https', port: 443, targetPort: port }] },
    },
    // This EndpointSlice points at the engine in the test process. A real chart would have a Deployment, and the
    // cluster would create the slice.
    {
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { name: 'guard-1', namespace, labels: { 'kubernetes.io/service-name': 'guard' } },
      addressType: 'IPv4',
      ports: [{ name: 'https', port }],
      endpoints: [{ addresses: ['127.0.0.1'] }],
    },
    {
      apiVersion: registration,
      kind: 'MutatingWebhookConfiguration',
      metadata: { name: configurationName },
      webhooks: [webhook('defaults', '/mutate', templates)],
    },
    {
      apiVersion: registration,
      kind: 'ValidatingWebhookConfiguration',
      metadata: { name: configurationName },
      webhooks: [
        webhook('templates', '/validate', templates),
        webhook('check-ignore-label', '/labels', { group: '', resource: 'namespaces' }),
      ],
    },
  ];
}
