/**
 * Defines `WantedObject`, the desired state of an API object that the cluster itself needs, and functions that build
 * ClusterRoles and their bindings.
 */
import { type KubeObject, clusterRoleBindings, clusterRoles, type rbacV1 } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';

export interface WantedObject {
  readonly type: ResourceType & { readonly apiVersion: string };
  readonly object: Pick<KubeObject, 'metadata'> & Readonly<Record<string, unknown>>;
  /** Whether administrators may edit the object. If so, it is created when missing but never updated. */
  readonly isEditable?: boolean;
  /** The object's immutable fields. An existing object with other values in these fields is deleted and recreated. */
  readonly immutable?: object;
}

const apiGroup = 'rbac.authorization.k8s.io';

export const groupSubject = (name: string): rbacV1.Subject => ({ apiGroup, kind: 'Group', name });
export const userSubject = (name: string): rbacV1.Subject => ({ apiGroup, kind: 'User', name });

export function bindClusterRole(name: string, role: string, subject: rbacV1.Subject): WantedObject {
  const roleRef = { apiGroup, kind: 'ClusterRole', name: role };
  return { type: clusterRoleBindings, object: { metadata: { name }, roleRef, subjects: [subject] } };
}

/** Returns a ClusterRole with these rules, and a ClusterRoleBinding that grants it to `subject`. */
export function grantClusterRole(
  name: string,
  subject: rbacV1.Subject,
  rules: readonly rbacV1.PolicyRule[],
): readonly WantedObject[] {
  return [{ type: clusterRoles, object: { metadata: { name }, rules } }, bindClusterRole(name, name, subject)];
}
