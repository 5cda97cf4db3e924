/** Validates a Job's `podFailurePolicy`, `successPolicy` and `podReplacementPolicy`. */
import {
  duplicateField,
  type FieldError,
  invalidField,
  requiredField,
  notSupported,
  tooLong,
  tooMany,
  invalidWithoutValue,
} from '../../field-error.ts';
import type {
  JobSpec,
  PodFailurePolicyOnExitCodesRequirement,
  PodFailurePolicyOnPodConditionsPattern,
  PodFailurePolicyRule,
  SuccessPolicyRule,
} from '../../object.ts';
import { checkEach, knownValue, nonNegative, findRepeatedIndexes } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { qualifiedNameProblems } from '../../validation/names.ts';
import { indexCount } from './job-indexes.ts';

const rulesMax = 20;
const exitCodesMax = 255;
const conditionsMax = 20;
const indexesMaxLength = 64 * 1024;

/**
 * Checks that a value is one of the supported values, like `requireOneOf`. The error for an empty value also lists the
 * valid values.
 */
function oneOfListed(field: string, value: string, supported: readonly string[]): readonly FieldError[] {
  const listed = supported.map((name) => JSON.stringify(name)).join(' ');
  return value === '' ? [requiredField(field, `valid values: [${listed}]`)] : knownValue(field, value, supported);
}

function tooManyErrors(field: string, count: number, max: number): readonly FieldError[] {
  return count > max ? [tooMany(field, count, max)] : [];
}

function exitCodeErrors(
  { operator, values, containerName }: PodFailurePolicyOnExitCodesRequirement,
  path: string,
  containerNames: ReadonlySet<string>,
): readonly FieldError[] {
  const field = `${path}.values`;
  const again = findRepeatedIndexes(values, String);
  const isOrdered = values.every((value, index) => value >= (values[index - 1] ?? value));
  return [
    ...oneOfListed(`${path}.operator`, operator, ['In', 'NotIn']),
    ...(containerName === undefined || containerNames.has(containerName)
      ? []
      : [
          invalidField(
            `${path}.containerName`,
            containerName,
            'must be one of the container or initContainer names in the pod template',
          ),
        ]),
    ...(values.length === 0 ? [invalidField(field, values, 'at least one value is required')] : []),
    ...tooManyErrors(field, values.length, exitCodesMax),
    ...checkEach(values, field, (value, at, index) => [
      ...(operator === 'In' && value === 0 ? [invalidField(at, value, 'must not be 0 for the In operator')] : []),
      ...(again.has(index) ? [duplicateField(at, value)] : []),
    ]),
    ...(isOrdered ? [] : [invalidField(field, values, 'must be ordered')]),
  ];
}

function conditionErrors({ type, status }: PodFailurePolicyOnPodConditionsPattern, path: string) {
  return [
    ...invalidAll(`${path}.type`, type, qualifiedNameProblems(type)),
    ...oneOfListed(`${path}.status`, status, ['False', 'True', 'Unknown']),
  ];
}

function failureRuleErrors(
  rule: PodFailurePolicyRule,
  path: string,
  spec: JobSpec,
  names: ReadonlySet<string>,
): readonly FieldError[] {
  const { action, onExitCodes, onPodConditions = [] } = rule;
  const count = (onExitCodes ? 1 : 0) + (onPodConditions.length > 0 ? 1 : 0);
  return [
    ...oneOfListed(`${path}.action`, action, ['Count', 'FailIndex', 'FailJob', 'Ignore']),
    ...(action === 'FailIndex' && spec.backoffLimitPerIndex === undefined
      ? [invalidField(`${path}.action`, action, 'requires the backoffLimitPerIndex to be set')]
      : []),
    ...(onExitCodes ? exitCodeErrors(onExitCodes, `${path}.onExitCodes`, names) : []),
    ...tooManyErrors(`${path}.onPodConditions`, onPodConditions.length, conditionsMax),
    ...checkEach(onPodConditions, `${path}.onPodConditions`, conditionErrors),
    ...(count === 2
      ? [invalidWithoutValue(path, 'specifying both OnExitCodes and OnPodConditions is not supported')]
      : []),
    ...(count === 0
      ? [invalidWithoutValue(path, 'specifying one of OnExitCodes and OnPodConditions is required')]
      : []),
  ];
}

function successRuleErrors(
  { succeededCount, succeededIndexes }: SuccessPolicyRule,
  path: string,
  completions: number,
): readonly FieldError[] {
  const field = `${path}.succeededIndexes`;
  const count = indexCount(succeededIndexes ?? '', completions);
  const named = typeof count === 'number' ? count : 0;
  const atMost = (max: number, what: string): readonly FieldError[] =>
    succeededCount !== undefined && succeededCount > max
      ? [invalidField(`${path}.succeededCount`, succeededCount, `must be less than or equal to ${max} (${what})`)]
      : [];
  return [
    ...(succeededCount === undefined && succeededIndexes === undefined
      ? [requiredField(path, 'at least one of succeededCount or succeededIndexes must be specified')]
      : []),
    ...((succeededIndexes ?? '').length > indexesMaxLength ? [tooLong(field, indexesMaxLength)] : []),
    ...(typeof count === 'string'
      ? [invalidField(field, succeededIndexes, `error parsing succeededIndexes: ${count}`)]
      : []),
    ...nonNegative(`${path}.succeededCount`, succeededCount),
    ...atMost(completions, 'the number of specified completions'),
    ...(succeededIndexes === undefined
      ? []
      : atMost(named, 'the number of indexes in the specified succeededIndexes field')),
  ];
}

function successPolicyErrors({ successPolicy, completionMode, completions = 0 }: JobSpec, path: string) {
  if (!successPolicy) return [];
  if (completionMode !== 'Indexed') return [invalidField(path, successPolicy, 'requires indexed completion mode')];
  const { rules } = successPolicy;
  return [
    ...(rules.length === 0
      ? [requiredField(`${path}.rules`, 'at least one rules must be specified when the successPolicy is specified')]
      : []),
    ...tooManyErrors(`${path}.rules`, rules.length, rulesMax),
    ...checkEach(rules, `${path}.rules`, (rule, at) => successRuleErrors(rule, at, completions)),
  ];
}

export function validateJobPolicies(spec: JobSpec, path: string): readonly FieldError[] {
  const { podFailurePolicy, podReplacementPolicy: replacement } = spec;
  const field = `${path}.podReplacementPolicy`;
  const rules = podFailurePolicy?.rules ?? [];
  const { containers, initContainers = [] } = spec.template.spec;
  const names = new Set([...containers, ...initContainers].map(({ name }) => name));
  return [
    ...tooManyErrors(`${path}.podFailurePolicy.rules`, rules.length, rulesMax),
    ...checkEach(rules, `${path}.podFailurePolicy.rules`, (rule, at) => failureRuleErrors(rule, at, spec, names)),
    ...successPolicyErrors(spec, `${path}.successPolicy`),
    // With a `podFailurePolicy`, a terminating pod may still fail the whole Job, so it may be replaced only after it
    // has reached the Failed phase.
    ...(podFailurePolicy && replacement !== undefined && replacement !== 'Failed'
      ? [notSupported(field, replacement, ['Failed'])]
      : knownValue(field, replacement, ['Failed', 'TerminatingOrFailed'])),
  ];
}
