/**
 * The syntax tree of an expression. Macros are already written out in it, so that the checker, the estimate and the evaluator know
 * eight forms and no more. No two places of a tree share a node: what is found out about a node is kept beside it, in maps.
 */
import type { Value } from '../values/value.ts';

interface Node {
  /** Code points before the token that names the node in messages, such as the operator of a sum. */
  readonly at: number;
}

export interface Literal extends Node {
  readonly kind: 'literal';
  readonly value: Value;
}

export interface Identifier extends Node {
  readonly kind: 'identifier';
  /** The name; it may begin with a dot, and then never means a variable of a macro. */
  readonly name: string;
}

export interface Select extends Node {
  readonly kind: 'select';
  readonly operand: Expression;
  readonly field: string;
  /** Whether the node comes from `has(operand.field)`, which tests if the field exists. */
  readonly isTest: boolean;
}

/** Operators are calls too, under the names of `operators`. */
export interface Call extends Node {
  readonly kind: 'call';
  readonly name: string;
  /** The expression before the dot. */
  readonly target?: Expression;
  readonly args: readonly Expression[];
}

export interface Element {
  readonly value: Expression;
  /** `?x`: the value of an optional, or nothing. */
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
 * The loop that replaces a macro over a list or a map: `accumulator = initial; for (item of range) { if (!condition) break;
 * accumulator = step } return result`. With an empty range it binds a name to a value.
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

/** Names of the calls that operators become; messages show them. */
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

/** The variable in which a macro collects its result: no expression can name it. */
export const accumulatorName = '@result';

/** The parts of an expression, in the order in which they are written. */
export function partsOf(expression: Expression): readonly Expression[] {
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

/** The expression and all below it. */
export function* walk(expression: Expression): Generator<Expression> {
  yield expression;
  for (const part of partsOf(expression)) yield* walk(part);
}

/** `a.b.c` for a chain of names, which may be the name of one thing. */
export function qualifiedName(expression: Expression): string | undefined {
  if (expression.kind === 'identifier') return expression.name;
  if (expression.kind !== 'select' || expression.isTest) return undefined;
  const prefix = qualifiedName(expression.operand);
  return prefix === undefined ? undefined : `${prefix}.${expression.field}`;
}
