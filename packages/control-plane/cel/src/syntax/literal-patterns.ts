/** Finds the regular expressions that are compiled with an expression, so that their cost can be checked first. */
import { type Expression, childExpressions } from './expression.ts';
import { parseExpression } from './parser.ts';

/** The functions that take a pattern. */
export const patternFunctions: readonly string[] = ['matches', 'find', 'findAll'];

/**
 * The literals in the arguments of those functions. Nested literals count too: `string(b'a+')` is folded to a constant.
 */
export function literalPatterns(source: string): readonly string[] {
  if (!patternFunctions.some((name) => source.includes(name))) return [];
  const found: string[] = [];
  const visit = (node: Expression, isInArgument: boolean): void => {
    if (node.kind === 'literal' && isInArgument) {
      const { value } = node;
      if (typeof value === 'string' || value instanceof Uint8Array) found.push(Buffer.from(value).toString());
    }
    const takesPattern = node.kind === 'call' && patternFunctions.includes(node.name);
    for (const part of childExpressions(node)) visit(part, isInArgument || (takesPattern && part !== node.target));
  };
  const { expression } = parseExpression(source);
  if (expression) visit(expression, false);
  return found;
}
