/**
 * The cost of a call: estimated from sizes when the expression is written, and counted from values when it runs. Estimate and count stand
 * together, because a rule is accepted only if its estimate is low, and its count must then be low too. The figures are Kubernetes' own:
 * clients may write every expression that these figures allow.
 */
import { type CelType, sameType, typeText } from '../types/type.ts';
import { elementsOf, is, sizeOf, type Value } from '../values/value.ts';
import { exactly, product, type Range, scaled, sum, unbounded } from './range.ts';

/** The cost of reading one character. */
export const perCharacter = 0.1;
/** The cost of one character of a pattern, as a factor of the cost of reading the text. */
const perPatternCharacter = 0.25;

/** An argument, as far as it is known when the expression is written. */
export interface Sized {
  readonly type: CelType;
  readonly size: Range;
  /** The size of a list's elements. */
  readonly itemSize: Range;
  /** The value of an argument that is a literal. */
  readonly literal?: Value;
}

export interface Estimate {
  /** The cost of the call without that of its arguments. */
  readonly cost: Range;
  /** The size of the result. Default: the size that the result's type allows. */
  readonly size?: Range;
}

/** The target of a member call is the first argument. */
export interface CostModel {
  estimate(args: readonly Sized[]): Estimate;
  /** The cost that is charged before the call is made. */
  actual(args: readonly Value[]): number;
  /** The cost that is added once the result is known. */
  ofResult?(result: Value): number;
}

const sizeAt = (args: readonly Sized[], index: number): Range => args[index]?.size ?? exactly(1);
const valueSize = (args: readonly Value[], index: number): number => sizeOf(args[index] ?? null);
const charactersCost = (size: number): number => Math.ceil(size * perCharacter);

export function constant(cost: number): CostModel {
  return { estimate: () => ({ cost: exactly(cost) }), actual: () => cost };
}

export const one = constant(1);

interface Scan {
  /** The index of the argument that is read. */
  readonly of: number;
  /** How often the argument is read. Default: 1. */
  readonly times?: number;
  /** The size of the result. Default: no estimate. */
  readonly result?: (args: readonly Sized[]) => Range;
}

/** Reads a text from end to end. */
export function scan({ of, times = 1, result }: Scan): CostModel {
  return {
    estimate(args) {
      const cost = scaled(sizeAt(args, of), times * perCharacter);
      return result ? { cost, size: result(args) } : { cost };
    },
    actual: (args) => Math.ceil(valueSize(args, of) * times * perCharacter),
  };
}

export const sizeOfFirst = (args: readonly Sized[]): Range => sizeAt(args, 0);

/** Runs the pattern in the second argument over the text in the first one. */
export const matching: CostModel = {
  estimate(args) {
    const text = scaled(sum(sizeAt(args, 0), exactly(1)), perCharacter);
    return { cost: product(text, scaled(sizeAt(args, 1), perPatternCharacter)) };
  },
  actual: (args) => charactersCost(1 + valueSize(args, 0)) * Math.ceil(valueSize(args, 1) * perPatternCharacter),
};

export const finding: CostModel = {
  ...matching,
  estimate: (args) => ({ ...matching.estimate(args), size: { min: 0, max: sizeAt(args, 0).max } }),
};

/** Looks for one text in another. */
export const searching: CostModel = {
  estimate: (args) => ({ cost: product(scaled(sizeAt(args, 0), perCharacter), scaled(sizeAt(args, 1), perCharacter)) }),
  actual: (args) => charactersCost(valueSize(args, 0)) * charactersCost(valueSize(args, 1)),
};

const cheapTypes = new Set(['net.IP', 'net.CIDR', 'kubernetes.Quantity', 'kubernetes.Semver']);
/** Characters of the longest name of a format. */
const formatNameLength = 64;

/** The cost of comparing two values of one of Kubernetes' own types; undefined for other types. */
function estimateOpaque(name: string, other: Sized): Range | undefined {
  if (cheapTypes.has(name)) return exactly(1);
  if (name === 'kubernetes.NamedFormat') return scaled({ min: 1, max: formatNameLength }, perCharacter);
  if (name !== 'kubernetes.URL') return undefined;
  return scaled({ min: 1, max: other.size.max === unbounded ? 1 : other.size.max }, perCharacter);
}

/** Two values are compared up to the end of the shorter one. */
export const comparing: CostModel = {
  estimate(args) {
    const [a, b] = args;
    const known = a && b && sameType(a.type, b.type) ? estimateOpaque(typeText(a.type), b) : undefined;
    if (known) return { cost: known };
    const max = Math.min(sizeAt(args, 0).max, sizeAt(args, 1).max);
    return { cost: scaled({ min: max > 0 ? 1 : 0, max }, perCharacter) };
  },
  actual(args) {
    if (is(args[0], 'opaque')) return 1;
    return charactersCost(Math.min(valueSize(args, 0), valueSize(args, 1)));
  },
};

/** Both values are copied into a new one. */
export const joining: CostModel = {
  estimate(args) {
    const size = sum(sizeAt(args, 0), sizeAt(args, 1));
    return { cost: scaled(size, perCharacter), size };
  },
  actual: (args) => charactersCost(valueSize(args, 0) + valueSize(args, 1)),
};

/** In Kubernetes' figures, joining two lists copies nothing. */
export const joiningLists: CostModel = {
  estimate: (args) => ({ cost: exactly(1), size: sum(sizeAt(args, 0), sizeAt(args, 1)) }),
  actual: () => 1,
};

/** Looks at one element after the other. */
export const lookingUp: CostModel = {
  estimate: (args) => ({ cost: sizeAt(args, 1) }),
  actual: (args) => valueSize(args, 1),
};

/** The cost of reading a value once, with everything inside it. */
function wholeCost(value: Value): number {
  if (typeof value === 'string') return Math.trunc(Buffer.byteLength(value) * perCharacter);
  if (value instanceof Uint8Array) return Math.trunc(value.length * perCharacter);
  let cost = 0;
  if (is(value, 'list')) for (const element of elementsOf(value)) cost += wholeCost(element);
  else if (is(value, 'map')) for (const key of value.keys()) cost += wholeCost(key) + wholeCost(value.get(key) ?? null);
  else cost = 1;
  return cost;
}

/** Reads a list with all its elements, or a text. */
export const reading: CostModel = {
  estimate(args) {
    const [target] = args;
    if (target?.type.kind !== 'list') return { cost: scaled(sizeAt(args, 0), perCharacter) };
    const isText = ['string', 'bytes'].includes(target.type.item.kind);
    const each = isText ? sum(exactly(1), scaled(target.itemSize, perCharacter)) : exactly(1);
    return { cost: product(target.size, each) };
  },
  actual: ([first = null]) => wholeCost(first),
};

/** The cost of a new list beyond its elements. */
export const listCost = 10;
export const mapCost = 30;
export const objectCost = 40;

/** The value of an argument that is an integer literal, at least 0; `otherwise` for any other argument. */
export function literalNumber(arg: Sized | undefined, otherwise: number): number {
  const value = arg?.literal;
  return typeof value === 'bigint' ? Math.max(0, Number(value)) : otherwise;
}

function newList(size: Range, factor: number): Estimate {
  return { cost: sum(scaled(size, factor), exactly(1 + listCost)), size };
}

/** Fills a list whose size follows from the arguments. */
export function filling(size: (args: readonly Sized[]) => Range): CostModel {
  return {
    estimate: (args) => newList(size(args), 1),
    actual: () => 1 + listCost,
    ofResult: sizeOf,
  };
}

export const flattening: CostModel = {
  estimate: (args) => newList(sizeAt(args, 0), literalNumber(args[1], args.length > 1 ? unbounded : 1)),
  actual: (args) => Math.trunc(valueSize(args, 0) * (typeof args[1] === 'bigint' ? Number(args[1]) : 1)) + 1 + listCost,
};

/** Compares each element with all others. `keys` is the index of the argument with the compared values. */
export function comparingAll(keys: number): CostModel {
  return {
    estimate(args) {
      const { type } = args[keys] ?? {};
      const isText = type?.kind === 'list' && ['string', 'bytes'].includes(type.item.kind);
      const size = sizeAt(args, keys);
      return newList(product(size, size), isText ? 2 + perCharacter : 2);
    },
    actual(args) {
      const elements = args[keys];
      const first = is(elements, 'list') && elements.size > 0 ? elements.at(0) : null;
      const isText = typeof first === 'string' || first instanceof Uint8Array;
      return Math.trunc(valueSize(args, keys) ** 2 * (isText ? 2 + perCharacter : 2)) + 1 + listCost;
    },
  };
}

/** Finds the elements that a list holds twice. */
export const comparingDistinct: CostModel = {
  ...comparingAll(0),
  estimate: (args) => newList(product(sizeAt(args, 0), sizeAt(args, 0)), 2),
};

/** Compares each element of one list with all of another one. */
export function comparingSets(times: number): CostModel {
  return {
    estimate: (args) => ({ cost: sum(scaled(product(sizeAt(args, 0), sizeAt(args, 1)), times), exactly(1)) }),
    actual: (args) => valueSize(args, 0) * valueSize(args, 1) * times + 1,
  };
}
