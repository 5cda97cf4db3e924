/**
 * Validation and defaulting shared by the namespaced and cluster-scoped RBAC kinds: the policy rules of roles, and the
 * subjects and `roleRef` of bindings.
 */
import type { rbacV1 } from '../../object.ts';
import { type FieldError, invalidField, requiredField, notSupported } from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import { checkEach, requireFormat, knownValue, notEmpty, optionalFormatted } from '../../validation/checks.ts';
import { dnsSubdomainProblems, pathSegmentProblems } from '../../validation/names.ts';

export function ruleErrors(
  { verbs, apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] }: rbacV1.PolicyRule,
  path: string,
  { isNamespaced }: { readonly isNamespaced: boolean },
): readonly FieldError[] {
  const noVerbs = verbs.length === 0 ? [requiredField(`${path}.verbs`)] : [];
  if (nonResourceURLs.length === 0) {
    return [
      ...noVerbs,
      ...(apiGroups.length === 0
        ? [requiredField(`${path}.apiGroups`, 'resource rules must supply at least one api group')]
        : []),
      ...(resources.length === 0
        ? [requiredField(`${path}.resources`, 'resource rules must supply at least one resource')]
        : []),
    ];
  }
  const isMixed = apiGroups.length + resources.length + resourceNames.length > 0;
  const wrong = (detail: string): FieldError => invalidField(`${path}.nonResourceURLs`, nonResourceURLs, detail);
  return [
    ...noVerbs,
    ...(isNamespaced ? [wrong('namespaced rules cannot apply to non-resource URLs')] : []),
    ...(isMixed ? [wrong('rules cannot apply to both regular resources and non-resource URLs')] : []),
  ];
}

const rbacGroup = 'rbac.authorization.k8s.io';

/** Defaults the `apiGroup` of a User or Group subject to the RBAC API group. */
export function defaultSubject(subject: rbacV1.Subject): rbacV1.Subject {
  const isOfGroup = subject.kind === 'User' || subject.kind === 'Group';
  return isOfGroup && !subject.apiGroup ? { ...subject, apiGroup: rbacGroup } : subject;
}

export function defaultRoleRef(ref: rbacV1.RoleRef): rbacV1.RoleRef {
  return ref.apiGroup === '' ? { ...ref, apiGroup: rbacGroup } : ref;
}

function subjectErrors(subject: rbacV1.Subject, path: string, isNamespaced: boolean): readonly FieldError[] {
  const { kind, name, apiGroup = '', namespace = '' } = subject;
  const named = notEmpty(`${path}.name`, name);
  switch (kind) {
    case 'ServiceAccount':
      return [
        ...named,
        ...optionalFormatted(`${path}.name`, name, dnsSubdomainProblems),
        ...(apiGroup === '' ? [] : [notSupported(`${path}.apiGroup`, apiGroup, [''])]),
        ...(!isNamespaced && namespace === '' ? [requiredField(`${path}.namespace`)] : []),
      ];
    case 'User':
    case 'Group':
      return [...named, ...knownValue(`${path}.apiGroup`, apiGroup, [rbacGroup])];
    default:
      return [...named, notSupported(`${path}.kind`, kind, ['ServiceAccount', 'User', 'Group'])];
  }
}

interface Binding {
  readonly roleRef: rbacV1.RoleRef;
  readonly subjects?: readonly rbacV1.Subject[] | undefined;
}

export function bindingErrors(
  { roleRef, subjects }: Binding,
  { isNamespaced }: { readonly isNamespaced: boolean },
): readonly FieldError[] {
  return [
    ...knownValue('roleRef.apiGroup', roleRef.apiGroup, [rbacGroup]),
    ...knownValue('roleRef.kind', roleRef.kind, isNamespaced ? ['Role', 'ClusterRole'] : ['ClusterRole']),
    ...requireFormat('roleRef.name', roleRef.name, pathSegmentProblems),
    ...checkEach(subjects, 'subjects', (subject, path) => subjectErrors(subject, path, isNamespaced)),
  ];
}

/**
 * Rejects a change to the `roleRef` of a binding. The field is immutable so that a user who may edit the subjects
 * cannot also swap the role.
 */
export function roleRefErrors({ roleRef }: Binding, { roleRef: old }: Binding): readonly FieldError[] {
  const { apiGroup: APIGroup, kind: Kind, name: Name } = roleRef;
  // The field names are capitalized so that the error shows the value as Kubernetes prints its Go struct.
  return deepEqual(roleRef, old) ? [] : [invalidField('roleRef', { APIGroup, Kind, Name }, 'field is immutable')];
}

/** Formats a binding's subjects of one kind as a comma-separated list, for `kubectl get -o wide`. */
export function subjectsText({ subjects = [] }: Binding, kind: string): string {
  return subjects
    .filter((subject) => subject.kind === kind)
    .map(({ name, namespace = '' }) => (kind === 'ServiceAccount' ? `${namespace}/${name}` : name))
    .join(', ');
}
