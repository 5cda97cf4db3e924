/**
 * The abstract syntax tree of a CEL expression. Macros are already expanded, so the type checker, the cost estimator
 * and the interpreter handle only eight node kinds. A node is never shared between two places in a tree, so information
 * about nodes can be stored in maps keyed by node.
 */
import type { Value } from '../values/value.ts';

interface Node {
  /**
   * The source offset, in code points, of the token that an error message points to. For `a + b`, that token is the
   * operator.
   */
  readonly at: number;
}

export interface Literal extends Node {
  readonly kind: 'literal';
  readonly value: Value;
}

export interface Identifier extends Node {
  readonly kind: 'identifier';
  /** The identifier's name. A name with a leading dot never refers to a comprehension variable. */
  readonly name: string;
}

export interface Select extends Node {
  readonly kind: 'select';
  readonly operand: Expression;
  readonly field: string;
  /** True for `has(operand.field)`, a presence test. */
  readonly isTest: boolean;
}

/** A function call. Operators are represented as calls too, using the function names in `operators`. */
export interface Call extends Node {
  readonly kind: 'call';
  readonly name: string;
  /** The receiver of a member call. */
  readonly target?: Expression;
  readonly args: readonly Expression[];
}

export interface Element {
  readonly value: Expression;
  /** True for an optional element, written `?x`, which is omitted if its value is empty. */
  readonly isOptional: boolean;
}

export interface ListLiteral extends Node {
  readonly kind: 'list';
  readonly elements: readonly Element[];
}

export interface Entry extends Element {
  readonly key: Expression;
}

export interface MapLiteral extends Node {
  readonly kind: 'map';
  readonly entries: readonly Entry[];
}

export interface Field extends Element {
  readonly name: string;
  readonly at: number;
}

/** A literal that constructs an object of a declared type, such as `Object.spec{replicas: 3}`. */
export interface ObjectLiteral extends Node {
  readonly kind: 'object';
  readonly typeName: string;
  readonly fields: readonly Field[];
}

/**
 * A comprehension, which is what a macro over a list or a map expands to. It evaluates as `accumulator = initial; for
 * (item of range) { if (!condition) break; accumulator = step } return result`. A comprehension over an empty range is
 * used to bind a name to a value.
 */
export interface Fold extends Node {
  readonly kind: 'fold';
  readonly range: Expression;
  /**
   * The name of the first iteration variable. It receives list elements or map keys, but list indexes instead of
   * elements if `second` is set.
   */
  readonly item: string;
  /** The name of the optional second iteration variable, which receives list elements or map values. */
  readonly second?: string;
  readonly accumulator: string;
  readonly initial: Expression;
  readonly condition: Expression;
  readonly step: Expression;
  readonly result: Expression;
}

export type Expression = Literal | Identifier | Select | Call | ListLiteral | MapLiteral | ObjectLiteral | Fold;

/** The internal function names of the CEL operators, which also appear in error messages. */
export const operators = {
  conditional: '_?_:_',
  and: '_&&_',
  or: '_||_',
  not: '!_',
  notStrictlyFalse: '@not_strictly_false',
  equals: '_==_',
  notEquals: '_!=_',
  less: '_<_',
  lessEquals: '_<=_',
  greater: '_>_',
  greaterEquals: '_>=_',
  in: '@in',
  add: '_+_',
  subtract: '_-_',
  multiply: '_*_',
  divide: '_/_',
  modulo: '_%_',
  negate: '-_',
  index: '_[_]',
  optionalIndex: '_[?_]',
  optionalSelect: '_?._',
} as const;

/**
 * The name of a comprehension's accumulator variable. It is not a valid identifier, so it cannot clash with a user's
 * variable.
 */
export const accumulatorName = '@result';

/** Returns the direct children of a syntax node, in source order. */
export function childExpressions(expression: Expression): readonly Expression[] {
  switch (expression.kind) {
    case 'literal':
    case 'identifier':
      return [];
    case 'select':
      return [expression.operand];
    case 'call':
      return expression.target ? [expression.target, ...expression.args] : expression.args;
    case 'list':
      return expression.elements.map(({ value }) => value);
    case 'map':
      return expression.entries.flatMap(({ key, value }) => [key, value]);
    case 'object':
      return expression.fields.map(({ value }) => value);
    case 'fold': {
      const { range, initial, condition, step, result } = expression;
      return [range, initial, condition, step, result];
    }
  }
}

/** Yields a syntax node and all its descendants. */
export function* walkExpression(expression: Expression): Generator<Expression> {
  yield expression;
  for (const part of childExpressions(expression)) yield* walkExpression(part);
}

/**
 * Returns the dotted name, such as `a.b.c`, of an identifier or a chain of field selections. Returns undefined for any
 * other expression.
 */
export function qualifiedName(expression: Expression): string | undefined {
  if (expression.kind === 'identifier') return expression.name;
  if (expression.kind !== 'select' || expression.isTest) return undefined;
  const prefix = qualifiedName(expression.operand);
  return prefix === undefined ? undefined : `${prefix}.${expression.field}`;
}
