/**
 * Validation of the `restartPolicy` and `restartPolicyRules` of a container, which override the restart policy of the
 * pod.
 */
import type { Container } from '../../object.ts';
import { requiredField, tooMany, type FieldError } from '../../field-error.ts';
import { checkEach, knownValue } from '../../validation/checks.ts';

const policies = ['Always', 'Never', 'OnFailure'];
const actions = ['Restart', 'RestartAllContainers'];
const operators = ['In', 'NotIn'];
const maxRules = 20;
const maxExitCodes = 255;

export function validateRestart(container: Container, path: string): readonly FieldError[] {
  const { restartPolicy, restartPolicyRules = [] } = container;
  const field = `${path}.restartPolicyRules`;
  if (restartPolicy === undefined && restartPolicyRules.length > 0) {
    return [requiredField(`${path}.restartPolicy`, 'must specify restartPolicy when restart rules are used')];
  }
  return [
    ...knownValue(`${path}.restartPolicy`, restartPolicy, policies),
    ...(restartPolicyRules.length > maxRules ? [tooMany(field, restartPolicyRules.length, maxRules)] : []),
    ...checkEach(restartPolicyRules, field, ({ action, exitCodes }, at) => {
      const values = exitCodes?.values ?? [];
      return [
        ...knownValue(`${at}.action`, action, actions),
        ...(exitCodes
          ? knownValue(`${at}.exitCodes.operator`, exitCodes.operator, operators)
          : [requiredField(`${at}.exitCodes`, 'must be specified')]),
        ...(values.length > maxExitCodes ? [tooMany(`${at}.exitCodes.values`, values.length, maxExitCodes)] : []),
      ];
    }),
  ];
}
