/** Validation of standard status conditions (`metav1.Condition`). */
import { type FieldError, duplicateField, invalidField, requiredField, tooLong } from '../field-error.ts';
import type { Condition } from '../object.ts';
import { checkEach, requireFormat, knownValue, findRepeatedIndexes } from './checks.ts';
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
      ? [invalidField(`${path}.observedGeneration`, observedGeneration, 'must be greater than or equal to zero')]
      : []),
    ...(lastTransitionTime ? [] : [requiredField(`${path}.lastTransitionTime`)]),
    ...requireFormat(`${path}.reason`, reason, conditionReasonProblems),
    ...(Buffer.byteLength(reason) > reasonMaxBytes ? [tooLong(`${path}.reason`, reasonMaxBytes)] : []),
    ...(Buffer.byteLength(message) > messageMaxBytes ? [tooLong(`${path}.message`, messageMaxBytes)] : []),
  ];
}

export function validateConditions(conditions: readonly Condition[] | undefined, path: string): readonly FieldError[] {
  const again = findRepeatedIndexes(conditions, ({ type }) => type);
  return checkEach(conditions, path, (condition, at, index) => [
    ...(again.has(index) ? [duplicateField(at, condition.type)] : []),
    ...conditionErrors(condition, at),
  ]);
}
