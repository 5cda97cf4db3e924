/** The description of an object that a cluster keeps for itself, and builders for roles and their bindings. */
import { type KubeObject, clusterRoleBindings, clusterRoles, type rbacV1 } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';

export interface WantedObject {
  readonly type: ResourceType & { readonly apiVersion: string };
  readonly object: Pick<KubeObject, 'metadata'> & Readonly<Record<string, unknown>>;
  /** Whether administrators may edit it: it is then only created. */
  readonly isEditable?: boolean;
  /** Those of its fields that no update can change. An object that differs in them is deleted first. */
  readonly immutable?: object;
}

const apiGroup = 'rbac.authorization.k8s.io';

export const groupSubject = (name: string): rbacV1.Subject => ({ apiGroup, kind: 'Group', name });
export const userSubject = (name: string): rbacV1.Subject => ({ apiGroup, kind: 'User', name });

export function bindClusterRole(name: string, role: string, subject: rbacV1.Subject): WantedObject {
  const roleRef = { apiGroup, kind: 'ClusterRole', name: role };
  return { type: clusterRoleBindings, object: { metadata: { name }, roleRef, subjects: [subject] } };
}

/** A ClusterRole and its binding. */
export function grantClusterRole(
  name: string,
  subject: rbacV1.Subject,
  rules: readonly rbacV1.PolicyRule[],
): readonly WantedObject[] {
  return [{ type: clusterRoles, object: { metadata: { name }, rules } }, bindClusterRole(name, name, subject)];
}
