/** Compiles and evaluates the CEL expressions in the authentication and authorization configuration files. */
import { type Schema, converted, text } from '@flotilla/base/schema';
import { type Program, type Scope, type Value, compileExpression, isProgram } from '@flotilla/cel';

const someText = text(/\S/u, 'an expression');

/**
 * Returns a schema that compiles a CEL expression from a configuration file and checks its result type.
 * @param kinds the allowed result types, such as `bool`.
 */
export function celExpressionSchema(scope: Scope, kinds: readonly string[]): Schema<Program | undefined> {
  return converted(someText, (source, report) => {
    const compiled = compileExpression(source, scope);
    if (isProgram(compiled) && [...kinds, 'dyn'].includes(compiled.type.kind)) return compiled;
    report([], isProgram(compiled) ? `must evaluate to ${kinds.join(' or ')}` : compiled.problem);
    return undefined;
  });
}

/**
 * Evaluates a CEL expression that has one variable.
 * @throws Error if the evaluation fails.
 */
export function evaluateWithVariable(program: Program, name: string, variable: Value): Value {
  const { value } = program.evaluate((asked) => (asked === name ? variable : undefined));
  const isFailure = typeof value === 'object' && value !== null && 'kind' in value && value.kind === 'failure';
  if (isFailure) throw new Error(`expression '${program.source}' resulted in error: ${value.message}`);
  return value;
}
