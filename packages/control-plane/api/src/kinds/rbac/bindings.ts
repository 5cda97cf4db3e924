/** Defines the RoleBinding and ClusterRoleBinding kinds, which grant a role to users, groups and ServiceAccounts. */
import { defineKind } from '../../registration/define-kind.ts';
import { ageColumn, nameColumn, textColumn, wideOnlyColumn } from '../../columns.ts';
import type { Column } from '../../kind.ts';
import type { ClusterRoleBinding, RoleBinding } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { pathSegmentProblems } from '../../validation/names.ts';
import { bindingErrors, defaultRoleRef, defaultSubject, roleRefErrors, subjectsText } from './rules.ts';

type AnyBinding = ClusterRoleBinding | RoleBinding;

function columns<T extends AnyBinding>(): readonly Column<T>[] {
  const bound = (kind: string) => (binding: T) => subjectsText(binding, kind);
  return [
    nameColumn,
    textColumn(
      { name: 'Role', description: 'The role that the binding grants.' },
      ({ roleRef }) => `${roleRef.kind}/${roleRef.name}`,
    ),
    ageColumn,
    wideOnlyColumn(textColumn({ name: 'Users', description: 'The users that are granted the role.' }, bound('User'))),
    wideOnlyColumn(
      textColumn({ name: 'Groups', description: 'The groups that are granted the role.' }, bound('Group')),
    ),
    wideOnlyColumn(
      textColumn(
        { name: 'ServiceAccounts', description: 'The ServiceAccounts that are granted the role.' },
        bound('ServiceAccount'),
      ),
    ),
  ];
}

function defaults<T extends AnyBinding>(binding: T): T {
  const { roleRef, subjects } = binding;
  return {
    ...binding,
    roleRef: defaultRoleRef(roleRef),
    ...(subjects && { subjects: subjects.map(defaultSubject) }),
  };
}

const shared = {
  group: 'rbac.authorization.k8s.io',
  version: 'v1',
  nameRule: pathSegmentProblems,
  strategy: { allowCreateOnUpdate: true },
} as const;

export const roleBindings = defineKind<RoleBinding>({
  ...shared,
  kind: 'RoleBinding',
  plural: 'rolebindings',
  namespaced: true,
  model: loadModel('rbac/v1', 'RoleBinding'),
  columns: columns<RoleBinding>(),
  defaults,
  validate: (binding) => bindingErrors(binding, { isNamespaced: true }),
  validateUpdate: (binding, old) => [...bindingErrors(binding, { isNamespaced: true }), ...roleRefErrors(binding, old)],
});

export const clusterRoleBindings = defineKind<ClusterRoleBinding>({
  ...shared,
  kind: 'ClusterRoleBinding',
  plural: 'clusterrolebindings',
  namespaced: false,
  model: loadModel('rbac/v1', 'ClusterRoleBinding'),
  columns: columns<ClusterRoleBinding>(),
  defaults,
  validate: (binding) => bindingErrors(binding, { isNamespaced: false }),
  validateUpdate: (binding, old) => [
    ...bindingErrors(binding, { isNamespaced: false }),
    ...roleRefErrors(binding, old),
  ],
});
