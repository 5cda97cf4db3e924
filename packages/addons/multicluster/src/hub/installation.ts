/**
 * This file defines the objects that install the multicluster add-on in a parent cluster. They include the RBAC rules
 * for the controller, the hubs, the child clusters' agents, and users who access child clusters through the parent.
 */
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

/** The rules of the controller's ClusterRole, excluding the permissions for leader election. */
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
/**
 * The rules for a child cluster's agent in its dedicated namespace. The agent cannot change its ManagedCluster's labels
 * or taints, because those determine what is deployed to it.
 */
const childRules = [
  rule(['get', 'delete'], clusters, 'managedclusters'),
  // `patch` is not granted, because a child could use server-side apply to add an unlimited number of field managers.
  rule(['update'], clusters, 'managedclusters/status'),
  ...appsChildRules,
];

/**
 * Returns a role with these rules and its binding to `subject`: a Role and RoleBinding if `metadata` has a namespace,
 * and otherwise a ClusterRole and ClusterRoleBinding.
 */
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
 * Returns the objects that install the add-on in a parent cluster, in the order in which to create them. The
 * CustomResourceDefinitions come last, so that nobody can write their kinds before the admission policies exist.
 * @param users the user names of the controller and of the hubs. They must differ: a user that takes part in a leader
 *   election, as the controller does, must send the leader's fencing token with every write, but the hubs have no
 *   leader and all write concurrently.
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
    // This role lets every child cluster request any `sockets` object (a tunnel endpoint), because the hub itself
    // checks that a child opens only its own tunnel.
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
 * Returns the Service and APIServices that route each API server to the hub on its own loopback interface. No API
 * server therefore depends on another machine's hub, and no external port is opened.
 * @param authority the PEM certificate of the CA that signed the hubs' certificates for the Service's name
 */
export function hubRegistration({
  port,
  authority,
}: {
  readonly port: number;
  readonly authority: string;
}): readonly Installed[] {
  const service = { namespace: systemNamespace, name: 'clusternet-hub' };
  // The hub's API groups get the lowest priority, so that `kubectl get pods` never resolves to the shadow API's pod
  // templates.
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
