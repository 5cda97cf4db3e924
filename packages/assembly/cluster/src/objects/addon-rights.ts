/**
 * Builds the RBAC objects of an add-on: the permissions of its controller, and the permissions on its custom kind that
 * are added to the built-in `view` and `edit` roles.
 */
import { clusterRoles, type rbacV1, roleBindings, roles } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { type WantedObject, grantClusterRole, userSubject } from './wanted-objects.ts';

interface AddonRights {
  /** The controller's user name, which is also used as the name of its roles. */
  readonly name: string;
  readonly electionName: string;
  /** The controller's RBAC rules, excluding those for leader election. */
  readonly controllerRules: readonly rbacV1.PolicyRule[];
  /**
   * The add-on's custom kind, to which the `view` and `edit` roles get access. Default: these roles are not extended.
   */
  readonly kind?: Pick<ResourceType, 'group' | 'plural'>;
}

const userVerbs = { view: ['get', 'list', 'watch'], edit: ['create', 'update', 'patch', 'delete', 'deletecollection'] };

export function addonRights({ name, electionName, controllerRules, kind }: AddonRights): readonly WantedObject[] {
  const inKubeSystem = { namespace: 'kube-system', name };
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name };
  const leases = { apiGroups: ['coordination.k8s.io'], resources: ['leases'] };
  const leaseRules = [
    { verbs: ['create'], ...leases },
    { verbs: ['get', 'update'], ...leases, resourceNames: [electionName] },
  ];
  return [
    ...grantClusterRole(name, userSubject(name), [
      ...controllerRules,
      { verbs: ['get', 'lease'], nonResourceURLs: ['/flotilla/elections'] },
      { verbs: ['campaign'], nonResourceURLs: [`/flotilla/elections/${electionName}`] },
    ]),
    { type: roles, object: { metadata: inKubeSystem, rules: leaseRules } },
    { type: roleBindings, object: { metadata: inKubeSystem, roleRef, subjects: [userSubject(name)] } },
    ...Object.entries(userVerbs).flatMap(([role, verbs]) => {
      if (!kind) return [];
      const labels = { [`rbac.authorization.k8s.io/aggregate-to-${role}`]: 'true' };
      const rules = [{ verbs, apiGroups: [kind.group], resources: [kind.plural] }];
      return { type: clusterRoles, object: { metadata: { name: `${name}:${role}`, labels }, rules } };
    }),
  ];
}
