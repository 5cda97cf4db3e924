/**
 * Estimates the cost of a CEL expression statically, from the maximum sizes that its declared types allow. Kubernetes
 * accepts or rejects a validation rule based on this estimate, so the result must match Kubernetes' estimate exactly.
 */
import { accumulatorName, type Expression, type Fold, type MapLiteral, operators } from '../syntax/expression.ts';
import type { Checked, CheckedCall } from './check.ts';
import { type CelType, dyn, optionalValue } from '../types/type.ts';
import { costSizeOf } from '../values/value.ts';
import { type Estimate, listCost, mapCost, objectCost, type Sized } from '../cost/model.ts';
import {
  unionRanges,
  exactly,
  nothing,
  multiplyRanges,
  type Range,
  sumRanges,
  unbounded,
  unknown,
} from '../cost/range.ts';

/** Maximum size of a value of a declared type, and of the values nested in it. */
export interface DeclaredSize {
  /** The maximum size: characters for a string, elements for a list, or entries for a map. */
  readonly max: number;
  readonly items?: DeclaredSize;
  readonly keys?: DeclaredSize;
  readonly fields?: Pick<ReadonlyMap<string, DeclaredSize>, 'get'>;
}

/** The path to a value: a variable name, followed by field names and steps such as `@items`. */
type Path = readonly string[];

/** The sizes of the keys (indexes) and values of a map or list. */
interface EntrySizes {
  readonly key: Range;
  readonly value: Range;
}

interface Local {
  readonly path: Path;
  readonly size: Range | undefined;
  readonly entries: EntrySizes | undefined;
}

type Locals = ReadonlyMap<string, Local>;

const scalars = new Set<CelType['kind']>(['bool', 'double', 'duration', 'int', 'timestamp', 'uint']);

function isScalar(type: CelType): boolean {
  const inner = optionalValue(type);
  return inner ? isScalar(inner) : scalars.has(type.kind);
}

const smallestOf = (ranges: readonly Range[]): Range =>
  ranges.reduce(unionRanges, { min: ranges.length === 0 ? 0 : unbounded, max: 0 });

class Estimator {
  readonly #checked: Checked;
  readonly #root: DeclaredSize;
  readonly #paths = new Map<Expression, Path>();
  readonly #sizes = new Map<Expression, Range>();
  readonly #entries = new Map<Expression, EntrySizes>();

  constructor(checked: Checked, root: DeclaredSize) {
    this.#checked = checked;
    this.#root = root;
  }

  cost(node: Expression, locals: Locals): Range {
    switch (node.kind) {
      case 'literal':
        return nothing;
      case 'identifier':
        this.#paths.set(node, locals.get(node.name)?.path ?? [node.name]);
        return exactly(1);
      case 'select':
        return this.#select(node, locals);
      case 'call':
        return this.#call(node, locals);
      case 'list': {
        const costs = node.elements.map(({ value }) => this.cost(value, locals));
        const sizes = node.elements.map(({ value }) => this.#sizeOf(value, locals) ?? unknown);
        this.#entries.set(node, { key: exactly(1), value: smallestOf(sizes) });
        return sumRanges(...costs, exactly(listCost));
      }
      case 'map':
        return this.#map(node, locals);
      case 'object':
        return sumRanges(...node.fields.map(({ value }) => this.cost(value, locals)), exactly(objectCost));
      case 'fold':
        return node.range.kind === 'list' && node.accumulator !== accumulatorName
          ? this.#binding(node, locals)
          : this.#fold(node, locals);
    }
  }

  #typeOf(node: Expression): CelType {
    return this.#checked.types.get(node) ?? dyn;
  }

  #pathOf(node: Expression, locals: Locals): Path {
    const local = node.kind === 'identifier' ? locals.get(node.name) : undefined;
    return local?.path ?? this.#paths.get(node) ?? [];
  }

  /**
   * Returns the size range that the schema declares for the value at a path. The first path element is a variable name,
   * which is ignored because all variables have the same declared type.
   */
  #declared([variable, ...names]: Path): Range | undefined {
    let declared: DeclaredSize | undefined = variable === undefined ? undefined : this.#root;
    for (const name of names) {
      if (name === '@items' || name === '@values') declared = declared?.items;
      else declared = name === '@keys' ? declared?.keys : declared?.fields?.get(name);
    }
    return declared && { min: 0, max: declared.max };
  }

  #sizeOf(node: Expression, locals: Locals): Range | undefined {
    const known = this.#sizes.get(node);
    if (known) return known;
    if (node.kind === 'literal') return exactly(costSizeOf(node.value));
    if (node.kind === 'list') return exactly(node.elements.length);
    if (node.kind === 'map') return exactly(node.entries.length);
    const declared = this.#declared(this.#pathOf(node, locals));
    if (declared) return declared;
    if (isScalar(this.#typeOf(node))) return exactly(1);
    return node.kind === 'identifier' ? locals.get(node.name)?.size : undefined;
  }

  #entriesOf(node: Expression, locals: Locals): EntrySizes | undefined {
    return this.#entries.get(node) ?? (node.kind === 'identifier' ? locals.get(node.name)?.entries : undefined);
  }

  #select(node: Expression & { readonly kind: 'select' }, locals: Locals): Range {
    const name = this.#checked.names.get(node);
    if (name !== undefined) {
      this.#paths.set(node, [name]);
      return exactly(1);
    }
    const cost = this.cost(node.operand, locals);
    if (node.isTest) return cost;
    this.#paths.set(node, [...this.#pathOf(node.operand, locals), node.field]);
    const isObject = ['map', 'object', 'parameter'].includes(this.#typeOf(node.operand).kind);
    return isObject ? sumRanges(cost, exactly(1)) : cost;
  }

  #map(node: MapLiteral, locals: Locals): Range {
    const costs = node.entries.flatMap(({ key, value }) => [this.cost(key, locals), this.cost(value, locals)]);
    this.#entries.set(node, {
      key: smallestOf(node.entries.map(({ key }) => this.#sizeOf(key, locals) ?? unknown)),
      value: smallestOf(node.entries.map(({ value }) => this.#sizeOf(value, locals) ?? unknown)),
    });
    return sumRanges(...costs, exactly(mapCost));
  }

  #sized(node: Expression, locals: Locals): Sized {
    const path = this.#pathOf(node, locals);
    const isKnown = path.length > 0 && path[0] !== accumulatorName;
    return {
      type: this.#typeOf(node),
      size: this.#sizeOf(node, locals) ?? unknown,
      itemSize: (isKnown ? this.#declared([...path, '@items']) : undefined) ?? unknown,
      ...(node.kind === 'literal' && { literal: node.value }),
    };
  }

  #call(node: Expression, locals: Locals): Range {
    const call = this.#checked.calls.get(node);
    // An optional field selection (`a.?b`) is parsed as a call, but has no resolved overloads.
    if (!call) return node.kind === 'call' ? this.#optionalField(node.args, locals) : nothing;
    const { name, args, overloads } = call;
    const costs = args.map((arg) => this.cost(arg, locals));
    if (name === 'dyn') return this.#passOn(node, args[0], sumRanges(...costs, exactly(1)), locals);
    if (name === operators.and || name === operators.or)
      return { min: costs[0]?.min ?? 0, max: sumRanges(...costs).max };
    if (name === operators.conditional) return this.#conditional(node, call, costs, locals);
    if (name === operators.index) this.#index(node, args, locals);
    if (name === operators.add) this.#joinEntries(node, args, locals);
    const sized = args.map((arg) => this.#sized(arg, locals));
    const estimates = overloads.map(({ cost }) => cost.estimate(sized));
    this.#keepSize(node, estimates);
    return sumRanges(...costs, smallestOf(estimates.map(({ cost }) => cost)));
  }

  #keepSize(node: Expression, estimates: readonly Estimate[]): void {
    const sizes = estimates.flatMap(({ size }) => (size ? [size] : []));
    if (sizes.length > 0) this.#sizes.set(node, sizes.reduce(unionRanges));
  }

  #optionalField(args: readonly Expression[], locals: Locals): Range {
    return sumRanges(...args.map((arg) => this.cost(arg, locals)), exactly(1));
  }

  /** Records that `node` has the same size and entry sizes as `source`. Returns `cost` unchanged. */
  #passOn(node: Expression, source: Expression | undefined, cost: Range, locals: Locals): Range {
    const size = source && this.#sizeOf(source, locals);
    const entries = source && this.#entriesOf(source, locals);
    if (size) this.#sizes.set(node, size);
    if (entries) this.#entries.set(node, entries);
    return cost;
  }

  #conditional(node: Expression, { args }: CheckedCall, costs: readonly Range[], locals: Locals): Range {
    const [, isTrue, isFalse] = args;
    const [condition = nothing, first = nothing, second = nothing] = costs;
    if (isTrue && isFalse) {
      const [a, b] = [isTrue, isFalse].map((branch) => this.#sizeOf(branch, locals) ?? unknown);
      this.#sizes.set(node, unionRanges(a ?? unknown, b ?? unknown));
      this.#joinEntries(node, [isTrue, isFalse], locals);
    }
    return sumRanges(condition, unionRanges(first, second));
  }

  #joinEntries(node: Expression, args: readonly Expression[], locals: Locals): void {
    const [a, b] = args.map((arg) => this.#entriesOf(arg, locals));
    if (a && b) this.#entries.set(node, { key: unionRanges(a.key, b.key), value: unionRanges(a.value, b.value) });
  }

  #index(node: Expression, [operand]: readonly Expression[], locals: Locals): void {
    if (!operand) return;
    const size = this.#entriesOf(operand, locals)?.value;
    if (size) this.#sizes.set(node, size);
    const step = this.#typeOf(operand).kind === 'map' ? '@values' : '@items';
    this.#paths.set(node, [...this.#pathOf(operand, locals), step]);
  }

  /** Returns the iteration variables of a comprehension, each with its path and size. */
  #items({ range, item, second }: Fold, locals: Locals): readonly (readonly [string, Local])[] {
    const entries = this.#entriesOf(range, locals);
    const path = this.#pathOf(range, locals);
    const isMap = this.#typeOf(range).kind === 'map';
    const key: Local = { path: [...path, isMap ? '@keys' : '@indices'], size: entries?.key, entries: undefined };
    const value: Local = { path: [...path, isMap ? '@values' : '@items'], size: entries?.value, entries: undefined };
    if (second === undefined) return [[item, isMap ? key : value]];
    return [
      [item, key],
      [second, value],
    ];
  }

  #localOf(node: Expression, locals: Locals): Local {
    const [size, entries] = [this.#sizeOf(node, locals), this.#entriesOf(node, locals)];
    return { path: this.#pathOf(node, locals), size, entries };
  }

  #fold(node: Fold, locals: Locals): Range {
    const { range, initial, condition, step, result, accumulator } = node;
    const start = sumRanges(this.cost(range, locals), this.cost(initial, locals));
    const outer: Locals = new Map([...locals, [accumulator, this.#localOf(initial, locals)]]);
    const inner: Locals = new Map([...outer, ...this.#items(node, locals)]);
    const iteration = sumRanges(this.cost(condition, inner), this.cost(step, inner));
    const end = this.cost(result, outer);
    const iterations = this.#sizeOf(range, locals) ?? unknown;
    if (initial.kind === 'literal') this.#sizes.set(node, exactly(costSizeOf(initial.value)));
    else {
      this.#sizes.set(node, iterations);
      const entries = this.#entriesOf(step, inner);
      if (entries) this.#entries.set(node, entries);
    }
    return sumRanges(start, end, multiplyRanges(iterations, iteration));
  }

  #binding(node: Fold, locals: Locals): Range {
    const { range, initial, accumulator, result } = node;
    const start = sumRanges(this.cost(range, locals), this.cost(initial, locals));
    const inner: Locals = new Map([...locals, [accumulator, this.#localOf(initial, locals)]]);
    const cost = sumRanges(start, this.cost(result, inner));
    return this.#passOn(node, result, cost, inner);
  }
}

/**
 * Estimates the minimum and maximum cost of evaluating a type-checked expression.
 * @param root the declared sizes of the variables, which all have the same type
 */
export function estimateCost(checked: Checked, root: DeclaredSize): Range {
  return new Estimator(checked, root).cost(checked.expression, new Map());
}
