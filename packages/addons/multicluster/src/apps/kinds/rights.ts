/**
 * This file defines the RBAC rules of the hub and of a child cluster's agent, and the admission policies that prevent
 * users from escalating their privileges through the hub.
 *
 * A *fleet administrator* is a user who may create Descriptions in all namespaces, and who can therefore deploy
 * anything to any cluster.
 */
import type { rbacV1 } from '@flotilla/api';
import { appsGroup } from './feed.ts';
import { reservedNamespace } from './objects.ts';

const reads = ['get', 'list', 'watch'];
const apiGroups = [appsGroup];

export const appsHubRules: readonly rbacV1.PolicyRule[] = [
  {
    verbs: reads,
    apiGroups,
    resources: ['subscriptions', 'manifests', 'helmcharts', 'localizations', 'globalizations'],
  },
  { verbs: ['update'], apiGroups, resources: ['subscriptions/status'] },
  { verbs: [...reads, 'create', 'patch', 'delete'], apiGroups, resources: ['bases', 'descriptions', 'helmreleases'] },
  // The hub needs access to Secrets to copy the pull secrets of charts to the clusters' namespaces.
  { verbs: ['get', 'create', 'patch', 'delete'], apiGroups: [''], resources: ['secrets'] },
  { verbs: ['create', 'patch', 'update'], apiGroups: [''], resources: ['events'] },
];

export const shadowRules: readonly rbacV1.PolicyRule[] = [
  { verbs: [...reads, 'create', 'update', 'delete'], apiGroups, resources: ['manifests'] },
  { verbs: ['get'], apiGroups: [''], resources: ['namespaces'] },
  { verbs: ['list'], apiGroups: ['apiextensions.k8s.io'], resources: ['customresourcedefinitions'] },
  { verbs: ['create'], apiGroups: ['authorization.k8s.io'], resources: ['subjectaccessreviews'] },
];

/**
 * The RBAC rules of a child cluster's agent in its own namespace in the parent. The agent cannot create objects or
 * change a spec.
 */
export const appsChildRules: readonly rbacV1.PolicyRule[] = [
  { verbs: reads, apiGroups, resources: ['descriptions', 'helmreleases'] },
  { verbs: ['update'], apiGroups, resources: ['descriptions/status', 'helmreleases/status'] },
  { verbs: ['get'], apiGroups: [''], resources: ['secrets'] },
];

/**
 * The kinds that only a fleet administrator may deploy. With them, a tenant could lift the limits that a child cluster
 * has set on the tenant's namespace, point a Service at another namespace's pods, or mislead the child's scheduler. The
 * built-in role `edit` cannot write these kinds either.
 */
export const privilegedKinds = [
  'HelmChart',
  'Role',
  'RoleBinding',
  'ResourceQuota',
  'LimitRange',
  'Endpoints',
  'EndpointSlice',
  'CSIStorageCapacity',
];
/** The permission that makes a user a fleet administrator, as the resource attributes of a SubjectAccessReview. */
export const fleetRight = { verb: 'create', group: appsGroup, resource: 'descriptions' };
const isFleetAdministrator = `authorizer.group('${fleetRight.group}').resource('${fleetRight.resource}').check('${fleetRight.verb}').allowed()`;
export const onlyAdministrators = `only a user who may create descriptions.${appsGroup} in all namespaces may`;
const forAdministrators = { [`${onlyAdministrators} write this kind`]: isFleetAdministrator };

/**
 * Builds a ValidatingAdmissionPolicy. The policy skips updates that do not change the spec, such as those of the
 * garbage collector.
 * @param checks the CEL expressions, keyed by the error message that each one reports
 */
function policy(
  name: string,
  resources: readonly string[],
  checks: Readonly<Record<string, string>>,
  operations = ['CREATE', 'UPDATE'],
) {
  const rule = {
    operations,
    apiGroups: [appsGroup, 'clusters.clusternet.io'],
    apiVersions: ['*'],
    resources,
  };
  return {
    metadata: { name: `${name}.${appsGroup}` },
    spec: {
      failurePolicy: 'Fail',
      matchConstraints: { resourceRules: [rule] },
      matchConditions: [
        { name: 'changes-the-spec', expression: 'oldObject == null || object.?spec != oldObject.?spec' },
      ],
      validations: Object.entries(checks).map(([message, expression]) => ({
        expression,
        message,
        reason: 'Forbidden',
      })),
    },
  };
}

export const appsPolicies = [
  policy('subscriptions', ['subscriptions'], {
    [`${onlyAdministrators} subscribe to a ${privilegedKinds.join(', ')}, or to a feed outside the Subscription's namespace`]: `object.spec.feeds.all(f, !(f.kind in ${JSON.stringify(privilegedKinds)}) && 'namespace' in f && f['namespace'] == request.namespace) || ${isFleetAdministrator}`,
  }),
  // Only administrators may create these kinds, because a forged ManagedCluster would receive other users' templates.
  // Updates need no check, because these objects exist only in the child clusters' namespaces.
  policy('fleet', ['managedclusters', 'bases', 'descriptions', 'helmreleases'], forAdministrators, ['CREATE']),
  policy('helmcharts', ['helmcharts'], {
    // Only administrators may write HelmCharts, because a chart can contain objects of any kind.
    ...forAdministrators,
    'this user may not read the chartPullSecret':
      "!object.spec.?chartPullSecret.?name.hasValue() || authorizer.group('').resource('secrets').namespace(object.spec.chartPullSecret[?'namespace'].orValue(request.namespace)).name(object.spec.chartPullSecret.name).check('get').allowed()",
  }),
  policy('manifests', ['manifests'], {
    [`Manifests belong in the namespace ${reservedNamespace}`]: `request.namespace == '${reservedNamespace}'`,
  }),
];
