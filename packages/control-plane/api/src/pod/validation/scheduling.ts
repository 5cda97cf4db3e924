/**
 * Validation of the scheduling fields of a pod: tolerations, affinity, topology spread constraints and scheduling
 * gates.
 */
import type {
  Affinity,
  LabelSelector,
  NodeAffinity,
  NodeSelector,
  NodeSelectorRequirement,
  NodeSelectorTerm,
  PodAffinity,
  PodAffinityTerm,
  PodSpec,
  Toleration,
  TopologySpreadConstraint,
} from '../../object.ts';
import {
  type FieldError,
  collectErrors,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
} from '../../field-error.ts';
import { checkEach, knownValue, notEmpty, checkPositive, findRepeatedIndexes } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { invalidAll } from '../../validation/metadata.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  labelValueProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';

export const taintEffects: readonly string[] = ['NoSchedule', 'PreferNoSchedule', 'NoExecute'];

function tolerationOperator({ operator = '', value = '' }: Toleration, path: string): readonly FieldError[] {
  switch (operator) {
    case '':
    case 'Equal': {
      const problems = labelValueProblems(value);
      return problems.length === 0 ? [] : [invalidField(`${path}.operator`, value, problems.join(';'))];
    }
    case 'Exists':
      return value === ''
        ? []
        : [invalidField(`${path}.operator`, value, "value must be empty when `operator` is 'Exists'")];
    default: {
      const isComparison = operator === 'Lt' || operator === 'Gt';
      return [notSupported(`${path}.operator`, operator, ['Equal', 'Exists', ...(isComparison ? ['Lt', 'Gt'] : [])])];
    }
  }
}

function validateToleration(toleration: Toleration, path: string): readonly FieldError[] {
  const { key = '', operator = '', effect = '', tolerationSeconds } = toleration;
  const matchesAll = 'operator must be Exists when `key` is empty, which means "match all values and all keys"';
  return [
    ...(key === '' ? [] : invalidAll(`${path}.key`, key, qualifiedNameProblems(key))),
    ...(key === '' && operator !== 'Exists' ? [invalidField(`${path}.operator`, operator, matchesAll)] : []),
    ...(tolerationSeconds !== undefined && effect !== 'NoExecute'
      ? [invalidField(`${path}.effect`, effect, "effect must be 'NoExecute' when `tolerationSeconds` is set")]
      : []),
    ...tolerationOperator(toleration, path),
    ...(effect === '' || taintEffects.includes(effect) ? [] : [notSupported(`${path}.effect`, effect, taintEffects)]),
  ];
}

function expressionValues({ operator, values = [] }: NodeSelectorRequirement, path: string): readonly FieldError[] {
  switch (operator) {
    case 'In':
    case 'NotIn':
      return values.length > 0
        ? []
        : [requiredField(`${path}.values`, "must be specified when `operator` is 'In' or 'NotIn'")];
    case 'Exists':
    case 'DoesNotExist':
      return values.length === 0
        ? []
        : [forbidden(`${path}.values`, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'")];
    case 'Gt':
    case 'Lt':
      return values.length === 1
        ? []
        : [requiredField(`${path}.values`, "must be specified single value when `operator` is 'Lt' or 'Gt'")];
    default:
      return [invalidField(`${path}.operator`, operator, 'not a valid selector operator')];
  }
}

function fieldValues({ key, operator, values = [] }: NodeSelectorRequirement, path: string): readonly FieldError[] {
  const single = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
  const isSet = operator === 'In' || operator === 'NotIn';
  return [
    ...(isSet
      ? values.length === 1
        ? []
        : [requiredField(`${path}.values`, single)]
      : [invalidField(`${path}.operator`, operator, 'not a valid selector operator')]),
    ...(key === 'metadata.name'
      ? checkEach(values, `${path}.values`, (value, at) => invalidAll(at, value, dnsSubdomainProblems(value)))
      : [invalidField(`${path}.key`, key, 'not a valid field selector key')]),
  ];
}

/** Validates a node selector term. Values must be valid label values only in required terms, not in preferred terms. */
function validateNodeTerm(
  { matchExpressions, matchFields }: NodeSelectorTerm,
  path: string,
  { isRequired }: { readonly isRequired: boolean },
): readonly FieldError[] {
  return [
    ...checkEach(matchExpressions, `${path}.matchExpressions`, (expression, at) => [
      ...expressionValues(expression, at),
      ...invalidAll(`${at}.key`, expression.key, qualifiedNameProblems(expression.key)),
      ...checkEach(isRequired ? expression.values : [], `${at}.values`, (value, valuePath) =>
        invalidAll(valuePath, value, labelValueProblems(value)),
      ),
    ]),
    ...checkEach(matchFields, `${path}.matchFields`, fieldValues),
  ];
}

function weightErrors(weight: number, path: string): readonly FieldError[] {
  return weight >= 1 && weight <= 100 ? [] : [invalidField(`${path}.weight`, weight, 'must be in the range 1-100')];
}

const requiredTerms = 'requiredDuringSchedulingIgnoredDuringExecution';
const preferredTerms = 'preferredDuringSchedulingIgnoredDuringExecution';

/** Validates a node selector. It must have at least one term, because a selector without terms matches no node. */
export function nodeSelectorErrors(selector: NodeSelector | undefined, path: string): readonly FieldError[] {
  const terms = `${path}.nodeSelectorTerms`;
  return selector?.nodeSelectorTerms.length === 0
    ? [requiredField(terms, 'must have at least one node selector term')]
    : checkEach(selector?.nodeSelectorTerms, terms, (term, at) => validateNodeTerm(term, at, { isRequired: true }));
}

function validateNodeAffinity(affinity: NodeAffinity, path: string): readonly FieldError[] {
  return [
    ...nodeSelectorErrors(affinity[requiredTerms], `${path}.${requiredTerms}`),
    ...checkEach(affinity[preferredTerms], `${path}.${preferredTerms}`, ({ weight, preference }, at) => [
      ...weightErrors(weight, at),
      ...validateNodeTerm(preference, `${at}.preference`, { isRequired: false }),
    ]),
  ];
}

interface LabelKeys {
  readonly matchLabelKeys?: readonly string[] | undefined;
  readonly mismatchLabelKeys?: readonly string[] | undefined;
  readonly labelSelector?: LabelSelector | undefined;
}

/**
 * Validates `matchLabelKeys` and `mismatchLabelKeys`. When a pod is created, each key is merged into the label selector
 * once. So if a key appears twice in the selector, the user must have put it in both places, which is an error.
 */
function labelKeyErrors(
  { matchLabelKeys = [], mismatchLabelKeys = [], labelSelector }: LabelKeys,
  path: string,
): readonly FieldError[] {
  const listErrors = (keys: readonly string[], field: string): readonly FieldError[] =>
    keys.length > 0 && !labelSelector
      ? [forbidden(field, 'must not be specified when labelSelector is not set')]
      : checkEach(keys, field, (key, at) => invalidAll(at, key, qualifiedNameProblems(key)));
  const { matchLabels = {}, matchExpressions = [] } = labelSelector ?? {};
  const selected =
    matchLabelKeys.length === 0 ? [] : [...Object.keys(matchLabels), ...matchExpressions.map(({ key }) => key)];
  const again = findRepeatedIndexes(selected, (key) => key);
  const twice = new Set(selected.filter((_, index) => again.has(index)));
  const mismatching = new Set(mismatchLabelKeys);
  return [
    ...listErrors(matchLabelKeys, `${path}.matchLabelKeys`),
    ...listErrors(mismatchLabelKeys, `${path}.mismatchLabelKeys`),
    ...checkEach(matchLabelKeys, path, (key, at) =>
      twice.has(key) ? [invalidField(at, key, 'exists in both matchLabelKeys and labelSelector')] : [],
    ),
    ...checkEach(matchLabelKeys, `${path}.matchLabelKeys`, (key, at) =>
      mismatching.has(key) ? [invalidField(at, key, 'exists in both matchLabelKeys and mismatchLabelKeys')] : [],
    ),
  ];
}

function validatePodTerm(term: PodAffinityTerm, path: string): readonly FieldError[] {
  const { labelSelector, namespaceSelector, namespaces = [], topologyKey } = term;
  const keyField = `${path}.topologyKey`;
  return [
    ...validateLabelSelector(labelSelector, `${path}.labelSelector`),
    ...validateLabelSelector(namespaceSelector, `${path}.namespaceSelector`),
    ...collectErrors(namespaces, (name) => invalidAll(`${path}.namespace`, name, dnsLabelProblems(name))),
    ...labelKeyErrors(term, path),
    ...notEmpty(keyField, topologyKey, 'can not be empty'),
    ...invalidAll(keyField, topologyKey, qualifiedNameProblems(topologyKey)),
  ];
}

function validatePodAffinity(affinity: PodAffinity, path: string): readonly FieldError[] {
  return [
    ...checkEach(affinity[requiredTerms], `${path}.${requiredTerms}`, validatePodTerm),
    ...checkEach(affinity[preferredTerms], `${path}.${preferredTerms}`, ({ weight, podAffinityTerm }, at) => [
      ...weightErrors(weight, at),
      ...validatePodTerm(podAffinityTerm, `${at}.podAffinityTerm`),
    ]),
  ];
}

function validateAffinity(
  { nodeAffinity, podAffinity, podAntiAffinity }: Affinity,
  path: string,
): readonly FieldError[] {
  return [
    ...(nodeAffinity ? validateNodeAffinity(nodeAffinity, `${path}.nodeAffinity`) : []),
    ...(podAffinity ? validatePodAffinity(podAffinity, `${path}.podAffinity`) : []),
    ...(podAntiAffinity ? validatePodAffinity(podAntiAffinity, `${path}.podAntiAffinity`) : []),
  ];
}

const inclusionPolicies = ['Honor', 'Ignore'];

function validateSpread(constraint: TopologySpreadConstraint, path: string): readonly FieldError[] {
  const { maxSkew, minDomains, topologyKey, whenUnsatisfiable, labelSelector } = constraint;
  const hard = whenUnsatisfiable === 'DoNotSchedule';
  const onlyHard = `can only use minDomains if whenUnsatisfiable=DoNotSchedule, not ${whenUnsatisfiable}`;
  return [
    ...(maxSkew > 0 ? [] : [invalidField(`${path}.maxSkew`, maxSkew, 'must be greater than zero')]),
    ...notEmpty(`${path}.topologyKey`, topologyKey, 'can not be empty'),
    ...knownValue(`${path}.whenUnsatisfiable`, whenUnsatisfiable, ['DoNotSchedule', 'ScheduleAnyway']),
    ...checkPositive(`${path}.minDomains`, minDomains),
    ...(minDomains !== undefined && !hard ? [invalidField(`${path}.minDomains`, minDomains, onlyHard)] : []),
    ...knownValue(`${path}.nodeAffinityPolicy`, constraint.nodeAffinityPolicy, inclusionPolicies),
    ...knownValue(`${path}.nodeTaintsPolicy`, constraint.nodeTaintsPolicy, inclusionPolicies),
    ...labelKeyErrors(constraint, path),
    ...validateLabelSelector(labelSelector, `${path}.labelSelector`),
  ];
}

/**
 * Validates topology spread constraints. Each pair of `topologyKey` and `whenUnsatisfiable` must be unique. If two
 * constraints have the same pair, the error is reported on the earlier one.
 */
function validateSpreads(spreads: readonly TopologySpreadConstraint[] | undefined, path: string) {
  const pairOf = ({ topologyKey, whenUnsatisfiable }: TopologySpreadConstraint): string =>
    `{${topologyKey}, ${whenUnsatisfiable}}`;
  const lastOf = new Map((spreads ?? []).map((spread, index) => [pairOf(spread), index]));
  return checkEach(spreads, path, (spread, at, index) => [
    ...validateSpread(spread, at),
    ...((lastOf.get(pairOf(spread)) ?? index) > index
      ? [duplicateField(`${at}.{topologyKey, whenUnsatisfiable}`, pairOf(spread))]
      : []),
  ]);
}

export function validateTolerations(tolerations: PodSpec['tolerations'], path: string): readonly FieldError[] {
  return checkEach(tolerations, path, validateToleration);
}

export function validateScheduling(spec: PodSpec, path: string): readonly FieldError[] {
  const { tolerations, affinity, topologySpreadConstraints: spreads, schedulingGates } = spec;
  const gatesAgain = findRepeatedIndexes(schedulingGates, ({ name }) => name);
  return [
    ...(affinity ? validateAffinity(affinity, `${path}.affinity`) : []),
    ...checkEach(schedulingGates, `${path}.schedulingGates`, ({ name }, at, index) => [
      ...invalidAll(at, name, qualifiedNameProblems(name)),
      ...(gatesAgain.has(index) ? [duplicateField(at, name)] : []),
    ]),
    ...validateSpreads(spreads, `${path}.topologySpreadConstraints`),
    ...validateTolerations(tolerations, `${path}.tolerations`),
  ];
}
