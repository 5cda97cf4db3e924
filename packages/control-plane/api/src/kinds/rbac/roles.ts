/** Defines the Role and ClusterRole kinds, which list permissions within a namespace or across the cluster. */
import { defineKind } from '../../registration/define-kind.ts';
import { createdColumn, nameColumn } from '../../columns.ts';
import { invalidField, requiredField } from '../../field-error.ts';
import type { ClusterRole, Role } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { pathSegmentProblems } from '../../validation/names.ts';
import { ruleErrors } from './rules.ts';

const shared = {
  group: 'rbac.authorization.k8s.io',
  version: 'v1',
  nameRule: pathSegmentProblems,
  columns: [nameColumn, createdColumn],
  strategy: { allowCreateOnUpdate: true },
} as const;

export const roles = defineKind<Role>({
  ...shared,
  kind: 'Role',
  plural: 'roles',
  namespaced: true,
  model: loadModel('rbac/v1', 'Role'),
  validate: ({ rules }) => checkEach(rules, 'rules', (rule, path) => ruleErrors(rule, path, { isNamespaced: true })),
});

export const clusterRoles = defineKind<ClusterRole>({
  ...shared,
  kind: 'ClusterRole',
  plural: 'clusterroles',
  namespaced: false,
  model: loadModel('rbac/v1', 'ClusterRole'),
  validate: ({ rules, aggregationRule }) => [
    ...checkEach(rules, 'rules', (rule, path) => ruleErrors(rule, path, { isNamespaced: false })),
    ...(aggregationRule && !aggregationRule.clusterRoleSelectors?.length
      ? [
          requiredField(
            'aggregationRule.clusterRoleSelectors',
            'at least one clusterRoleSelector required if aggregationRule is non-nil',
          ),
        ]
      : []),
    ...checkEach(aggregationRule?.clusterRoleSelectors, 'aggregationRule.clusterRoleSelectors', (selector, path) => {
      const errors = validateLabelSelector(selector, path);
      return errors.length === 0 ? [] : [...errors, invalidField(path, null, 'invalid label selector.')];
    }),
  ],
});
