/** The rights of an add-on's controller, and those that the built-in roles `view` and `edit` gain on its kind. */
import { clusterRoles, type rbacV1, roleBindings, roles } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { type WantedObject, grantClusterRole, userSubject } from './wanted-objects.ts';

interface AddonRights {
  /** The controller's user, and the name of its roles. */
  readonly name: string;
  readonly electionName: string;
  /** The controller's rights, apart from those for its election. */
  readonly controllerRules: readonly rbacV1.PolicyRule[];
  /** Default: `view` and `edit` gain nothing. */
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
