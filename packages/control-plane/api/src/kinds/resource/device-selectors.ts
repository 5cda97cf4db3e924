/**
 * Validation of device selectors, which are CEL expressions. An expression is rejected if it does not compile or if its
 * estimated cost exceeds the limit.
 */
import { compileExpression, isProgram, typeText } from '@flotilla/cel';
import { deviceScope, deviceSize } from '../../expressions/device.ts';
import { type FieldError, forbidden, invalidField, requiredField, tooLong } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { listErrors } from './device-lists.ts';

const expressionMaxBytes = 10 * 1024;
const costMax = 1_000_000;

function expressionErrors(field: string, expression: string): readonly FieldError[] {
  if (Buffer.byteLength(expression) > expressionMaxBytes) return [tooLong(field, expressionMaxBytes)];
  const compiled = compileExpression(expression, deviceScope);
  if (!isProgram(compiled)) return [invalidField(field, expression, compiled.problem)];
  const type = typeText(compiled.type);
  if (type !== 'bool' && type !== 'dyn') {
    return [invalidField(field, expression, `must evaluate to bool or the unknown type, not ${type}`)];
  }
  return compiled.estimate(deviceSize).max > costMax ? [forbidden(field, 'too complex, exceeds cost limit')] : [];
}

export function selectorErrors(selectors: readonly v1.DeviceSelector[] | undefined, path: string) {
  return listErrors(selectors, path, ({ cel }, at) =>
    cel ? expressionErrors(`${at}.cel.expression`, cel.expression) : [requiredField(`${at}.cel`)],
  );
}
