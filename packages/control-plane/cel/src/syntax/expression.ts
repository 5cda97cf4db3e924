/**
 * The abstract syntax tree. Macros are already expanded, so the checker, the estimator and the interpreter handle only
 * eight node kinds. Nodes are never shared: what is derived about a node is kept in maps keyed by it.
 */
import type { Value } from '../values/value.ts';

interface Node {
  /** Offset in code points of the token that errors point at, such as the operator of a sum. */
  readonly at: number;
}

export interface Literal extends Node {
  readonly kind: 'literal';
  readonly value: Value;
}

export interface Identifier extends Node {
  readonly kind: 'identifier';
  /** A name with a leading dot never refers to a comprehension variable. */
  readonly name: string;
}

export interface Select extends Node {
  readonly kind: 'select';
  readonly operand: Expression;
  readonly field: string;
  /** True for `has(operand.field)`, a presence test. */
  readonly isTest: boolean;
}

/** Operators are calls too, with the names in `operators`. */
export interface Call extends Node {
  readonly kind: 'call';
  readonly name: string;
  /** The receiver of a member call. */
  readonly target?: Expression;
  readonly args: readonly Expression[];
}

export interface Element {
  readonly value: Expression;
  /** `?x`: the element is omitted if the optional is empty. */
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

/** `Object.spec{replicas: 3}`: an object of a declared type. */
export interface ObjectLiteral extends Node {
  readonly kind: 'object';
  readonly typeName: string;
  readonly fields: readonly Field[];
}

/**
 * A comprehension, which a macro over a list or a map expands to: `accumulator = initial; for (item of range) { if
 * (!condition) break; accumulator = step } return result`. With an empty range it binds a name to a value.
 */
export interface Fold extends Node {
  readonly kind: 'fold';
  readonly range: Expression;
  /** Elements of a list or keys of a map; with `second`, indexes or keys. */
  readonly item: string;
  /** Elements of a list or values of a map. */
  readonly second?: string;
  readonly accumulator: string;
  readonly initial: Expression;
  readonly condition: Expression;
  readonly step: Expression;
  readonly result: Expression;
}

export type Expression = Literal | Identifier | Select | Call | ListLiteral | MapLiteral | ObjectLiteral | Fold;

/** The function names of the operators, as error messages show them. */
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

/** The accumulator of a comprehension. The name is not a valid identifier. */
export const accumulatorName = '@result';

/** The children of a node, in source order. */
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

/** The node and all its descendants. */
export function* walkExpression(expression: Expression): Generator<Expression> {
  yield expression;
  for (const part of childExpressions(expression)) yield* walkExpression(part);
}

/** `a.b.c` for a chain of selections, which may be one qualified name. */
export function qualifiedName(expression: Expression): string | undefined {
  if (expression.kind === 'identifier') return expression.name;
  if (expression.kind !== 'select' || expression.isTest) return undefined;
  const prefix = qualifiedName(expression.operand);
  return prefix === undefined ? undefined : `${prefix}.${expression.field}`;
}
