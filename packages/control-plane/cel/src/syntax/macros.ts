/**
 * Implements CEL macros, which are calls that the parser expands to comprehensions and presence tests. Each generated
 * node gets the position of the call's opening parenthesis, so that error messages match cel-go's.
 */
import { accumulatorName, type Call, type Expression, type Fold, operators } from './expression.ts';
import type { Issue } from './issue.ts';

export interface MacroCall {
  readonly name: string;
  /** The source offset of the call's opening parenthesis. */
  readonly at: number;
  readonly target?: Expression;
  readonly args: readonly Expression[];
}

export interface MacroOptions {
  readonly hasBindings?: boolean;
}

/** Returns constructors for the syntax nodes that a macro generates, all at the source position `at`. */
function nodesAt(at: number) {
  const call = (name: string, ...args: readonly Expression[]): Call => ({ kind: 'call', at, name, args });
  return {
    call,
    member: (target: Expression, name: string, ...args: readonly Expression[]): Call => ({
      ...call(name, ...args),
      target,
    }),
    literal: (value: boolean | bigint): Expression => ({ kind: 'literal', at, value }),
    accumulated: (): Expression => ({ kind: 'identifier', at, name: accumulatorName }),
    variable: (name: string): Expression => ({ kind: 'identifier', at, name }),
    list: (...values: readonly Expression[]): Expression => ({
      kind: 'list',
      at,
      elements: values.map((value) => ({ value, isOptional: false })),
    }),
  };
}
type Nodes = ReturnType<typeof nodesAt>;

/** The parts of a comprehension that define how it accumulates its result. */
type Accumulation = Pick<Fold, 'initial' | 'condition' | 'step' | 'result'>;

function all(nodes: Nodes, [predicate]: readonly Expression[]): Accumulation {
  return {
    initial: nodes.literal(true),
    condition: nodes.call(operators.notStrictlyFalse, nodes.accumulated()),
    step: nodes.call(operators.and, nodes.accumulated(), predicate ?? nodes.literal(true)),
    result: nodes.accumulated(),
  };
}

function exists(nodes: Nodes, [predicate]: readonly Expression[]): Accumulation {
  return {
    initial: nodes.literal(false),
    condition: nodes.call(operators.notStrictlyFalse, nodes.call(operators.not, nodes.accumulated())),
    step: nodes.call(operators.or, nodes.accumulated(), predicate ?? nodes.literal(true)),
    result: nodes.accumulated(),
  };
}

function existsOne(nodes: Nodes, [predicate]: readonly Expression[]): Accumulation {
  const more = nodes.call(operators.add, nodes.accumulated(), nodes.literal(1n));
  return {
    initial: nodes.literal(0n),
    condition: nodes.literal(true),
    step: nodes.call(operators.conditional, predicate ?? nodes.literal(true), more, nodes.accumulated()),
    result: nodes.call(operators.equals, nodes.accumulated(), nodes.literal(1n)),
  };
}

/**
 * Wraps a comprehension's `step` so that it runs only for elements that pass `filter`. Without a filter, returns `step`
 * unchanged.
 */
function filtered(nodes: Nodes, filter: Expression | undefined, step: Expression): Expression {
  return filter ? nodes.call(operators.conditional, filter, step, nodes.accumulated()) : step;
}

/**
 * Builds the accumulation of a macro that produces a list. The last argument computes each element. If there are two
 * arguments, the first is a filter.
 */
function toList(nodes: Nodes, args: readonly Expression[]): Accumulation {
  const more = nodes.call(operators.add, nodes.accumulated(), nodes.list(...args.slice(-1)));
  return {
    initial: nodes.list(),
    condition: nodes.literal(true),
    step: filtered(nodes, args.length > 1 ? args[0] : undefined, more),
    result: nodes.accumulated(),
  };
}

/**
 * The name of the internal CEL function that inserts one entry, or all entries of a map, into a comprehension's
 * accumulator.
 */
export const mapInsert = 'cel.@mapInsert';

function toMap(nodes: Nodes, args: readonly Expression[], key: readonly Expression[]): Accumulation {
  const more = nodes.call(mapInsert, nodes.accumulated(), ...key, ...args.slice(-1));
  return {
    initial: { kind: 'map', at: nodes.accumulated().at, entries: [] },
    condition: nodes.literal(true),
    step: filtered(nodes, args.length > 1 ? args[0] : undefined, more),
    result: nodes.accumulated(),
  };
}

function nameOf(expression: Expression | undefined, problem: string): string | Issue {
  if (expression?.kind !== 'identifier') return { at: expression?.at ?? 0, message: problem };
  if (expression.name !== accumulatorName && expression.name !== '__result__') return expression.name;
  return { at: expression.at, message: 'iteration variable overwrites accumulator variable' };
}

const simpleName = 'argument must be a simple name';
const notIdentifier = 'argument is not an identifier';

type Expand = (call: MacroCall, target: Expression) => Expression | Issue;

/** Creates the expansion of a macro with one iteration variable, such as `list.all(x, …)`. */
function overItems(
  gather: (nodes: Nodes, args: readonly Expression[], item: Expression) => Accumulation,
  problem: string,
): Expand {
  return ({ at, args: [variable, ...rest] }, range) => {
    const item = nameOf(variable, problem);
    if (typeof item !== 'string') return item;
    const nodes = nodesAt(at);
    const accumulation = gather(nodes, rest, { ...nodes.variable(item), at: variable?.at ?? at });
    return { kind: 'fold', at, range, item, accumulator: accumulatorName, ...accumulation };
  };
}

/**
 * Creates the expansion of a macro with two iteration variables: index and element for a list, or key and value for a
 * map.
 */
function overPairs(gather: (nodes: Nodes, args: readonly Expression[], key: Expression) => Accumulation): Expand {
  return ({ at, args: [first, other, ...rest] }, range) => {
    const item = nameOf(first, simpleName);
    const second = nameOf(other, simpleName);
    if (typeof item !== 'string') return item;
    if (typeof second !== 'string') return second;
    if (item === second) return { at: other?.at ?? at, message: `duplicate variable name: ${item}` };
    const nodes = nodesAt(at);
    const accumulation = gather(nodes, rest, nodes.variable(item));
    return { kind: 'fold', at, range, item, second, accumulator: accumulatorName, ...accumulation };
  };
}

/**
 * Builds a node that binds `name` to `value` while `result` is evaluated. It is represented as a comprehension over an
 * empty range.
 */
function binding(nodes: Nodes, name: string, value: Expression, result: Expression): Fold {
  return {
    kind: 'fold',
    at: result.at,
    range: nodes.list(),
    item: '#unused',
    accumulator: name,
    initial: value,
    condition: nodes.literal(false),
    step: nodes.variable(name),
    result,
  };
}

function ifPresent(macro: string, wrap: (nodes: Nodes, value: Expression) => Expression): Expand {
  return ({ at, args: [variable, body] }, target) => {
    if (variable?.kind !== 'identifier' || !body) {
      return { at: variable?.at ?? at, message: `${macro}() variable name must be a simple identifier` };
    }
    const nodes = nodesAt(at);
    const value = nodes.member(structuredClone(target), 'value');
    return nodes.call(
      operators.conditional,
      nodes.member(target, 'hasValue'),
      wrap(nodes, { ...binding(nodes, variable.name, value, body), at }),
      nodes.call('optional.none'),
    );
  };
}

const sortInput = '@__sortBy_input__';

/**
 * Expands the `sortBy` macro, which sorts a list by a key expression. The key of each element is computed only once.
 */
const sortBy: Expand = ({ at, args }, target) => {
  if (target.kind === 'literal' || target.kind === 'map' || target.kind === 'object') {
    const message = 'sortBy can only be applied to a list, identifier, comprehension, call or select expression';
    return { at: target.at, message };
  }
  const nodes = nodesAt(at);
  const keys = overItems(toList, notIdentifier)({ name: 'map', at, args }, nodes.variable(sortInput));
  if ('message' in keys) return keys;
  const sorted = nodes.member(nodes.variable(sortInput), '@sortByAssociatedKeys', keys);
  return { ...binding(nodes, sortInput, target, sorted), at };
};

/** The macros that are called on a receiver, keyed by name and number of arguments, such as `all 2`. */
const macros = new Map<string, Expand>([
  ['all 2', overItems(all, simpleName)],
  ['exists 2', overItems(exists, simpleName)],
  ['exists_one 2', overItems(existsOne, simpleName)],
  ['existsOne 2', overItems(existsOne, simpleName)],
  ['map 2', overItems(toList, notIdentifier)],
  ['map 3', overItems(toList, notIdentifier)],
  ['filter 2', overItems((nodes, [filter], item) => toList(nodes, filter ? [filter, item] : [item]), notIdentifier)],
  ['all 3', overPairs(all)],
  ['exists 3', overPairs(exists)],
  ['exists_one 3', overPairs(existsOne)],
  ['existsOne 3', overPairs(existsOne)],
  ['transformList 3', overPairs(toList)],
  ['transformList 4', overPairs(toList)],
  ['transformMap 3', overPairs((nodes, args, key) => toMap(nodes, args, [key]))],
  ['transformMap 4', overPairs((nodes, args, key) => toMap(nodes, args, [key]))],
  ['transformMapEntry 3', overPairs((nodes, args) => toMap(nodes, args, []))],
  ['transformMapEntry 4', overPairs((nodes, args) => toMap(nodes, args, []))],
  ['optMap 2', ifPresent('optMap', (nodes, value) => nodes.call('optional.of', value))],
  ['optFlatMap 2', ifPresent('optFlatMap', (_, value) => value)],
  ['sortBy 2', sortBy],
]);

function has({ at, args: [field] }: MacroCall): Expression | Issue {
  if (field?.kind !== 'select') return { at: field?.at ?? at, message: 'invalid argument to has() macro' };
  return { ...field, at, isTest: true };
}

function bind({ at, args: [variable, value, result] }: MacroCall): Expression | Issue {
  if (variable?.kind !== 'identifier' || !value || !result) {
    return { at: variable?.at ?? at, message: 'cel.bind() variable names must be simple identifiers' };
  }
  return { ...binding(nodesAt(at), variable.name, value, result), at };
}

/**
 * Expands a macro call. Returns undefined if the call is not a macro, or an issue if the macro's arguments are invalid.
 */
export function expandMacro(call: MacroCall, { hasBindings = false }: MacroOptions): Expression | Issue | undefined {
  const { name, target, args } = call;
  if (!target) return name === 'has' && args.length === 1 ? has(call) : undefined;
  const isBinding = name === 'bind' && args.length === 3 && target.kind === 'identifier' && target.name === 'cel';
  if (isBinding && hasBindings) return bind(call);
  return macros.get(`${name} ${args.length}`)?.(call, target);
}
