/** The rules of Kubernetes' standard conditions (`metav1.Condition`). */
import { type FieldError, duplicate, invalid, missing, tooLong } from '../field-error.ts';
import type { Condition } from '../object.ts';
import { each, requireFormat, knownValue, repeated } from './checks.ts';
import { invalidAll } from './metadata.ts';
import { conditionReasonProblems, qualifiedNameProblems } from './names.ts';

const reasonMaxBytes = 1024;
const messageMaxBytes = 32 * 1024;

function conditionErrors(condition: Condition, path: string): readonly FieldError[] {
  const { type, status, observedGeneration = 0, lastTransitionTime, reason, message } = condition;
  return [
    ...invalidAll(`${path}.type`, type, qualifiedNameProblems(type)),
    ...knownValue(`${path}.status`, status, ['False', 'True', 'Unknown']),
    ...(observedGeneration < 0
      ? [invalid(`${path}.observedGeneration`, observedGeneration, 'must be greater than or equal to zero')]
      : []),
    ...(lastTransitionTime ? [] : [missing(`${path}.lastTransitionTime`)]),
    ...requireFormat(`${path}.reason`, reason, conditionReasonProblems),
    ...(Buffer.byteLength(reason) > reasonMaxBytes ? [tooLong(`${path}.reason`, reasonMaxBytes)] : []),
    ...(Buffer.byteLength(message) > messageMaxBytes ? [tooLong(`${path}.message`, messageMaxBytes)] : []),
  ];
}

export function validateConditions(conditions: readonly Condition[] | undefined, path: string): readonly FieldError[] {
  const again = repeated(conditions, ({ type }) => type);
  return each(conditions, path, (condition, at, index) => [
    ...(again.has(index) ? [duplicate(`${at}.type`, condition.type)] : []),
    ...conditionErrors(condition, at),
  ]);
}
