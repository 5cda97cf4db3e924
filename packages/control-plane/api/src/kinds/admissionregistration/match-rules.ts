/**
 * Defaults and validates the settings that select the requests to which an admission webhook or policy applies:
 * operations, resources, selectors and match conditions.
 */
import { type Scope, types } from '@flotilla/cel';
import { conditionScope } from '../../expressions/admission.ts';
import {
  type FieldError,
  duplicateField,
  invalidField,
  requiredField,
  notSupported,
  tooMany,
} from '../../field-error.ts';
import type { MatchCondition, admissionregistrationV1 as v1 } from '../../object.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { checkEach, knownValue, notEmpty, findRepeatedIndexes, wildcardAlone } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { pathSegmentProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { expressionErrors } from './expressions.ts';

export const failurePolicies: readonly string[] = ['Fail', 'Ignore'];
export const matchPolicies: readonly string[] = ['Equivalent', 'Exact'];
export const reinvocationPolicies: readonly string[] = ['IfNeeded', 'Never'];
const operations: readonly string[] = ['*', 'CONNECT', 'CREATE', 'DELETE', 'UPDATE'];
const conditionsMax = 64;

export function defaultRule<R extends v1.Rule>(rule: R): R {
  return { ...rule, scope: rule.scope ?? '*' };
}

/**
 * Validates the `resources` of a rule. It reports overlapping entries, such as `pods` together with `*`, or `pods/log`
 * together with `pods/*`.
 */
function resourceErrors(resources: readonly string[] = [], path: string): readonly FieldError[] {
  const wholes = new Set<string>();
  const everywhere = new Set<string>();
  const plain = resources.filter((resource) => !resource.includes('/'));
  return [
    ...(resources.length === 0 ? [requiredField(path)] : []),
    ...checkEach(resources, path, (resource, at) => {
      const slash = resource.indexOf('/');
      if (slash < 0) return notEmpty(at, resource);
      const [owner, part] = [resource.slice(0, slash), resource.slice(slash + 1)];
      const errors = [
        ...(wholes.has(owner)
          ? [invalidField(at, resource, `if '${owner}/*' is present, must not specify ${resource}`)]
          : []),
        ...(everywhere.has(part)
          ? [invalidField(at, resource, `if '*/${part}' is present, must not specify ${resource}`)]
          : []),
      ];
      if (part === '*') wholes.add(owner);
      if (owner === '*') everywhere.add(part);
      return errors;
    }),
    ...(resources.length > 1 && resources.includes('*/*')
      ? [invalidField(path, resources, "if '*/*' is present, must not specify other resources")]
      : []),
    // As in Kubernetes, only the last entry without a subresource is compared with `*`, so `['pods', '*']` is accepted.
    ...(plain.includes('*') && plain.at(-1) !== '*'
      ? [invalidField(path, resources, "if '*' is present, must not specify other resources without subresources")]
      : []),
  ];
}

export function ruleErrors(rule: v1.RuleWithOperations, path: string): readonly FieldError[] {
  const { operations: asked = [], apiGroups = [], apiVersions = [], resources, scope } = rule;
  return [
    ...(asked.length === 0 ? [requiredField(`${path}.operations`)] : []),
    ...wildcardAlone(`${path}.operations`, asked, 'operations'),
    ...checkEach(asked, `${path}.operations`, (one, at) =>
      operations.includes(one) ? [] : [notSupported(at, one, operations)],
    ),
    ...(apiGroups.length === 0 ? [requiredField(`${path}.apiGroups`)] : []),
    ...wildcardAlone(`${path}.apiGroups`, apiGroups, 'API groups'),
    ...(apiVersions.length === 0 ? [requiredField(`${path}.apiVersions`)] : []),
    ...wildcardAlone(`${path}.apiVersions`, apiVersions, 'API versions'),
    ...checkEach(apiVersions, `${path}.apiVersions`, (version, at) => notEmpty(at, version)),
    ...resourceErrors(resources, `${path}.resources`),
    ...knownValue(`${path}.scope`, scope, ['*', 'Cluster', 'Namespaced']),
  ];
}

export function conditionErrors(
  conditions: readonly MatchCondition[] | undefined,
  path: string,
  scope: Scope = conditionScope,
): readonly FieldError[] {
  const again = findRepeatedIndexes(conditions, ({ name }) => name);
  const count = conditions?.length ?? 0;
  return [
    ...(count > conditionsMax ? [tooMany(path, count, conditionsMax)] : []),
    ...checkEach(conditions, path, ({ name, expression }, at, index) => [
      ...notEmpty(`${at}.expression`, expression.trim()),
      ...expressionErrors(`${at}.expression`, expression.trim(), { scope, wanted: [types.bool] }),
      ...(name === '' ? [requiredField(`${at}.name`)] : invalidAll(`${at}.name`, name, qualifiedNameProblems(name))),
      ...(again.has(index) ? [duplicateField(`${at}.name`, name)] : []),
    ]),
  ];
}

/** Applies the defaults of MatchResources, which selects the requests that a policy or binding applies to. */
export function defaultMatch(match: v1.MatchResources): v1.MatchResources {
  return {
    ...withDefaults({ matchPolicy: 'Equivalent', namespaceSelector: {}, objectSelector: {} }, match),
    ...(match.resourceRules && { resourceRules: match.resourceRules.map(defaultRule) }),
    ...(match.excludeResourceRules && { excludeResourceRules: match.excludeResourceRules.map(defaultRule) }),
  };
}

function namedRuleErrors(rule: v1.NamedRuleWithOperations, path: string): readonly FieldError[] {
  const again = findRepeatedIndexes(rule.resourceNames, (name) => name);
  return [
    ...checkEach(rule.resourceNames, `${path}.resourceNames`, (name, at, index) => [
      ...invalidAll(at, name, pathSegmentProblems(name)),
      ...(again.has(index) ? [duplicateField(at, name)] : []),
    ]),
    ...ruleErrors(rule, path),
  ];
}

export function matchErrors(match: v1.MatchResources | undefined, path: string): readonly FieldError[] {
  if (!match) return [];
  return [
    ...knownValue(`${path}.matchPolicy`, match.matchPolicy, matchPolicies),
    ...validateLabelSelector(match.namespaceSelector, `${path}.namespaceSelector`),
    ...validateLabelSelector(match.objectSelector, `${path}.objectSelector`),
    ...checkEach(match.resourceRules, `${path}.resourceRules`, namedRuleErrors),
    ...checkEach(match.excludeResourceRules, `${path}.excludeResourceRules`, namedRuleErrors),
  ];
}
