/** The rights of the parent's two users, of children and of visitors, and the other objects that the add-on needs. */
import {
  type KubeObject,
  apiServiceName,
  apiServices,
  clusterRoleBindings,
  clusterRoles,
  customResourceDefinitions,
  namespaces,
  type rbacV1,
  roleBindings,
  roles,
  services,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import {
  appsChildRules,
  appsDefinitions,
  appsHubRules,
  appsPolicies,
  reservedNamespace,
  shadowRules,
} from '../apps/index.ts';
import { clusterDefinitions } from '../clusters/definitions.ts';
import { managedClusters } from '../clusters/kinds.ts';
import { childRole, childrenNamespace, hubApis, invitedGroup, proxiesApi, systemNamespace } from '../clusters/names.ts';
import type { CustomType } from '../clusters/schema.ts';

interface Installed {
  readonly type: CustomType;
  readonly object: Pick<KubeObject, 'metadata'> & Readonly<Record<string, unknown>>;
}

export const electionName = 'flotilla-multicluster';
export const definitions = [...clusterDefinitions, ...appsDefinitions];

const rbac = roles.group;
const { group: clusters } = managedClusters;
const reads = ['get', 'list', 'watch'];
const rule = (verbs: readonly string[], group: string, ...resources: readonly string[]): rbacV1.PolicyRule => ({
  verbs,
  apiGroups: [group],
  resources,
});

/** The controller's ClusterRole, apart from the rights for its election. */
export const controllerRules: readonly rbacV1.PolicyRule[] = [
  rule([...reads, 'delete'], clusters, 'clusterregistrationrequests'),
  rule(['update'], clusters, 'clusterregistrationrequests/status'),
  rule([...reads, 'create', 'patch'], clusters, 'managedclusters', 'managedclusters/status'),
  rule(['get', 'create', 'delete'], '', 'namespaces'),
  rule(['create'], rbac, 'rolebindings'),
  { ...rule(['bind'], rbac, 'clusterroles'), resourceNames: [childRole] },
  ...appsHubRules,
];

const visit = rule(['get', 'create', 'update', 'patch', 'delete'], proxiesApi.group, 'sockets/proxy');
const hubRules = [rule([...reads, 'create', 'delete'], clusters, 'clusterregistrationrequests'), visit, ...shadowRules];
/** A child can't change its labels or taints, which decide what it receives. */
const childRules = [
  rule(['get', 'delete'], clusters, 'managedclusters'),
  // With `patch` it could apply, and add any number of field managers.
  rule(['update'], clusters, 'managedclusters/status'),
  ...appsChildRules,
];

/** A role and its binding: in a namespace if the metadata has one. */
function grant(
  metadata: KubeObject['metadata'],
  subject: rbacV1.Subject,
  ...rules: readonly rbacV1.PolicyRule[]
): readonly Installed[] {
  const [role, binding] = metadata.namespace ? [roles, roleBindings] : [clusterRoles, clusterRoleBindings];
  const roleRef = { apiGroup: rbac, kind: role.kind, name: metadata.name };
  return [
    { type: role, object: { metadata, rules } },
    { type: binding, object: { metadata, roleRef, subjects: [subject] } },
  ];
}

/**
 * The definitions come last: nobody can write their kinds before the policies are there.
 * @param users the controller campaigns, so all its writes need a fence. The hubs, which all write, are another user.
 */
export function hubInstallationObjects({
  controller,
  hub,
}: Readonly<Record<'controller' | 'hub', string>>): readonly Installed[] {
  const toUser = (name: string, namespace: string | undefined, ...rules: readonly rbacV1.PolicyRule[]) =>
    grant({ name, ...(namespace && { namespace }) }, { kind: 'User', name }, ...rules);
  const children = { kind: 'Group', name: `system:serviceaccounts:${childrenNamespace}` };
  return [
    ...[systemNamespace, childrenNamespace, reservedNamespace].map((name) => ({
      type: namespaces,
      object: { metadata: { name } },
    })),
    ...toUser(controller, systemNamespace, rule(reads, 'coordination.k8s.io', 'leases')),
    ...toUser(
      controller,
      childrenNamespace,
      rule(['get', 'create', 'delete'], '', 'configmaps', 'secrets', 'serviceaccounts'),
    ),
    ...toUser(hub, undefined, ...hubRules),
    ...toUser(hub, systemNamespace, rule([...reads, 'create', 'patch'], 'coordination.k8s.io', 'leases')),
    ...toUser(hub, childrenNamespace, rule(['get'], '', 'secrets')),
    ...grant(
      { name: 'clusternet:register' },
      { kind: 'Group', name: invitedGroup },
      rule(['create'], proxiesApi.group, 'registrations'),
    ),
    // The hub checks that the socket is the child's own.
    ...grant({ name: 'clusternet:connect' }, children, rule(['get'], proxiesApi.group, 'sockets')),
    { type: clusterRoles, object: { metadata: { name: childRole }, rules: childRules } },
    {
      type: clusterRoles,
      object: { metadata: { name: 'clusternet:visitor' }, rules: [visit, rule(reads, clusters, 'managedclusters')] },
    },
    ...appsPolicies.flatMap(({ metadata, spec }) => [
      { type: validatingAdmissionPolicies, object: { metadata, spec } },
      {
        type: validatingAdmissionPolicyBindings,
        object: { metadata, spec: { policyName: metadata.name, validationActions: ['Deny'] } },
      },
    ]),
    ...definitions.map((definition) => ({ type: customResourceDefinitions, object: { ...definition } })),
  ];
}

/**
 * Leads each API server to the hub on its own loopback. So no server needs another's hub, and no port is opened.
 * @param authority PEM. It has signed the hubs' certificates for the Service's name.
 */
export function hubRegistration({
  port,
  authority,
}: {
  readonly port: number;
  readonly authority: string;
}): readonly Installed[] {
  const service = { namespace: systemNamespace, name: 'clusternet-hub' };
  // With the lowest priority, `kubectl get pods` never means templates.
  const common = {
    service: { ...service, port },
    caBundle: btoa(authority),
    groupPriorityMinimum: 1,
    versionPriority: 1,
  };
  return [
    { type: services, object: { metadata: service, spec: { type: 'ExternalName', externalName: '127.0.0.1' } } },
    ...hubApis.map((api) => ({
      type: apiServices,
      object: { metadata: { name: apiServiceName(api) }, spec: { ...api, ...common } },
    })),
  ];
}
