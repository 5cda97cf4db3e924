/**
 * Validates the CEL expressions in admission policies and webhook configurations. An object is rejected if one of its
 * expressions does not compile.
 */
import { type CelType, type Scope, compileExpression, isProgram, typeText } from '@flotilla/cel';
import { type FieldError, invalidField } from '../../field-error.ts';

/**
 * Formats a CEL type for an error message. The type checker names the null type `null`, but Kubernetes' messages use
 * `null_type`.
 */
function resultText(type: CelType): string {
  return typeText(type).replace(/^null$/u, 'null_type');
}

/**
 * Compiles a CEL expression, and returns an error if it does not compile or has the wrong result type.
 * @param wanted the allowed result types. Default: any type.
 */
export function expressionErrors(
  path: string,
  expression: string,
  { scope, wanted = [] }: { readonly scope: Scope; readonly wanted?: readonly CelType[] },
): readonly FieldError[] {
  if (expression === '') return [];
  const compiled = compileExpression(expression, scope);
  if (!isProgram(compiled)) return [invalidField(path, expression, compiled.problem)];
  const [given, expected] = [resultText(compiled.type), wanted.map(resultText)];
  if (expected.length === 0 || expected.includes(given)) return [];
  const oneOf = expected.length === 1 ? (expected[0] ?? '') : `one of [${expected.join(' ')}]`;
  return [invalidField(path, expression, `must evaluate to ${oneOf} but got ${given}`)];
}
