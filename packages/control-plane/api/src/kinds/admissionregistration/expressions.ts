/** Expressions are compiled when they are written: one that can't run is refused. */
import { type CelType, type Scope, compileExpression, isProgram, typeText } from '@flotilla/cel';
import { type FieldError, invalidField } from '../../field-error.ts';

/** The type checker calls the type of null `null`; these messages call it `null_type`. */
function resultText(type: CelType): string {
  return typeText(type).replace(/^null$/u, 'null_type');
}

/** @param wanted types of which it must give one. Default: any. */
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
