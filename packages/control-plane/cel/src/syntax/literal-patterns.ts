/**
 * Finds the literal regular expressions in a CEL expression. They are compiled together with the expression, so their
 * cost must be checked first.
 */
import { type Expression, childExpressions } from './expression.ts';
import { parseExpression } from './parser.ts';

/** The CEL functions that take a regular expression as an argument. */
export const patternFunctions: readonly string[] = ['matches', 'find', 'findAll'];

/**
 * Returns the string and bytes literals in the arguments of `matches`, `find` and `findAll` calls. Nested literals are
 * included because an argument such as `string(b'a+')` is folded to a constant.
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
