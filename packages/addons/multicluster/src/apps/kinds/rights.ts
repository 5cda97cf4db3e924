/**
 * The rights of the hub and of a child, and the admission policies that keep the hub from doing for a user what the user may not do.
 * A *fleet administrator* is whoever may create Descriptions in all namespaces, and so can deploy anything anywhere.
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
  // The pull secrets of charts.
  { verbs: ['get', 'create', 'patch', 'delete'], apiGroups: [''], resources: ['secrets'] },
  { verbs: ['create', 'patch', 'update'], apiGroups: [''], resources: ['events'] },
];

export const shadowRules: readonly rbacV1.PolicyRule[] = [
  { verbs: [...reads, 'create', 'update', 'delete'], apiGroups, resources: ['manifests'] },
  { verbs: ['list'], apiGroups: ['apiextensions.k8s.io'], resources: ['customresourcedefinitions'] },
  { verbs: ['create'], apiGroups: ['authorization.k8s.io'], resources: ['subjectaccessreviews'] },
];

/** In its own namespace. A child creates nothing, and writes no spec. */
export const appsChildRules: readonly rbacV1.PolicyRule[] = [
  { verbs: reads, apiGroups, resources: ['descriptions', 'helmreleases'] },
  { verbs: ['update'], apiGroups, resources: ['descriptions/status', 'helmreleases/status'] },
  { verbs: ['get'], apiGroups: [''], resources: ['secrets'] },
];

/**
 * With these a tenant could lift the limits that a child has set on its namespace, lead a Service to another namespace's pods, or
 * mislead the child's scheduler. The role `edit` can't write them either.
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
/** The right that makes a fleet administrator, as the attributes of a SubjectAccessReview. */
export const fleetRight = { verb: 'create', group: appsGroup, resource: 'descriptions' };
const isFleetAdministrator = `authorizer.group('${fleetRight.group}').resource('${fleetRight.resource}').check('${fleetRight.verb}').allowed()`;
export const onlyAdministrators = `only a user who may create descriptions.${appsGroup} in all namespaces may`;
const forAdministrators = { [`${onlyAdministrators} write this kind`]: isFleetAdministrator };

/** @param checks message → expression. They are skipped for updates that leave the spec alone, such as the garbage collector's. */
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
  // A forged ManagedCluster would be sent the templates of others. Updates need no check: these exist only in children's namespaces.
  policy('fleet', ['managedclusters', 'bases', 'descriptions', 'helmreleases'], forAdministrators, ['CREATE']),
  policy('helmcharts', ['helmcharts'], {
    // A chart may contain any object.
    ...forAdministrators,
    'this user may not read the chartPullSecret':
      "!object.spec.?chartPullSecret.?name.hasValue() || authorizer.group('').resource('secrets').namespace(object.spec.chartPullSecret[?'namespace'].orValue(request.namespace)).name(object.spec.chartPullSecret.name).check('get').allowed()",
  }),
  policy('manifests', ['manifests'], {
    [`Manifests belong in the namespace ${reservedNamespace}`]: `request.namespace == '${reservedNamespace}'`,
  }),
];
