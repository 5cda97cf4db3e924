/**
 * The cost models of CEL function calls. Each model has a static estimate, computed from argument sizes, and an actual
 * cost, computed from argument values. The two are defined together because a rule that is accepted for its low
 * estimate must also have a low actual cost. The numbers match Kubernetes'.
 */
import { type CelType, sameType, typeText } from '../types/type.ts';
import { listElements, hasKind, costSizeOf, type Value } from '../values/value.ts';
import { exactly, multiplyRanges, type Range, scaleRange, sumRanges, unbounded } from './range.ts';

/** The cost of reading one character. */
export const perCharacter = 0.1;
/** The cost factor per character of a regular expression. It is multiplied by the cost of scanning the input string. */
const perPatternCharacter = 0.25;

/** The compile-time information about a call argument that cost estimation uses: its type and its size range. */
export interface Sized {
  readonly type: CelType;
  readonly size: Range;
  /** The size range of each element, if the argument is a list. */
  readonly itemSize: Range;
  /** The argument's value, if the argument is a literal. */
  readonly literal?: Value;
}

export interface Estimate {
  /** The cost of the call, excluding its arguments. */
  readonly cost: Range;
  /** The size of the result. Default: the size that the result's type allows. */
  readonly size?: Range;
}

/** The estimated and actual cost of calling a function. For a member call, the receiver is the first argument. */
export interface CostModel {
  estimate(args: readonly Sized[]): Estimate;
  /** Returns the cost that is charged before the function runs. */
  actual(args: readonly Value[]): number;
  /** Returns an additional cost that is charged once the function's result is known. */
  ofResult?(result: Value): number;
}

const sizeAt = (args: readonly Sized[], index: number): Range => args[index]?.size ?? exactly(1);
const valueSize = (args: readonly Value[], index: number): number => costSizeOf(args[index] ?? null);
const charactersCost = (size: number): number => Math.ceil(size * perCharacter);

export function constantCost(cost: number): CostModel {
  return { estimate: () => ({ cost: exactly(cost) }), actual: () => cost };
}

export const one = constantCost(1);

interface Scan {
  /** The index of the argument that the function scans. */
  readonly of: number;
  /** How many times the function scans the argument. Default: 1. */
  readonly times?: number;
  /** Estimates the size of the function's result. Default: no estimate. */
  readonly result?: (args: readonly Sized[]) => Range;
}

/** Returns the cost model of a function that scans one string argument. */
export function stringScanCost({ of, times = 1, result }: Scan): CostModel {
  return {
    estimate(args) {
      const cost = scaleRange(sizeAt(args, of), times * perCharacter);
      return result ? { cost, size: result(args) } : { cost };
    },
    actual: (args) => Math.ceil(valueSize(args, of) * times * perCharacter),
  };
}

export const sizeOfFirst = (args: readonly Sized[]): Range => sizeAt(args, 0);

/** The cost of matching the regular expression in the second argument against the string in the first. */
export const matching: CostModel = {
  estimate(args) {
    const text = scaleRange(sumRanges(sizeAt(args, 0), exactly(1)), perCharacter);
    return { cost: multiplyRanges(text, scaleRange(sizeAt(args, 1), perPatternCharacter)) };
  },
  actual: (args) => charactersCost(1 + valueSize(args, 0)) * Math.ceil(valueSize(args, 1) * perPatternCharacter),
};

export const finding: CostModel = {
  ...matching,
  estimate: (args) => ({ ...matching.estimate(args), size: { min: 0, max: sizeAt(args, 0).max } }),
};

/** The cost of a substring search. */
export const searching: CostModel = {
  estimate: (args) => ({
    cost: multiplyRanges(scaleRange(sizeAt(args, 0), perCharacter), scaleRange(sizeAt(args, 1), perCharacter)),
  }),
  actual: (args) => charactersCost(valueSize(args, 0)) * charactersCost(valueSize(args, 1)),
};

const cheapTypes = new Set(['net.IP', 'net.CIDR', 'kubernetes.Quantity', 'kubernetes.Semver']);
/** Upper bound on the length of a `kubernetes.NamedFormat` name, used to estimate the cost of comparing two formats. */
const formatNameLength = 64;

/**
 * Estimates the cost of comparing two values of a Kubernetes library type, such as an IP or a URL. Returns undefined
 * for other types.
 */
function estimateOpaque(name: string, other: Sized): Range | undefined {
  if (cheapTypes.has(name)) return exactly(1);
  if (name === 'kubernetes.NamedFormat') return scaleRange({ min: 1, max: formatNameLength }, perCharacter);
  if (name !== 'kubernetes.URL') return undefined;
  return scaleRange({ min: 1, max: other.size.max === unbounded ? 1 : other.size.max }, perCharacter);
}

/** The cost of comparing two values. It depends on the shorter value, because the comparison stops at its end. */
export const comparing: CostModel = {
  estimate(args) {
    const [a, b] = args;
    const known = a && b && sameType(a.type, b.type) ? estimateOpaque(typeText(a.type), b) : undefined;
    if (known) return { cost: known };
    const max = Math.min(sizeAt(args, 0).max, sizeAt(args, 1).max);
    return { cost: scaleRange({ min: max > 0 ? 1 : 0, max }, perCharacter) };
  },
  actual(args) {
    if (hasKind(args[0], 'opaque')) return 1;
    return charactersCost(Math.min(valueSize(args, 0), valueSize(args, 1)));
  },
};

/** The cost of concatenating two strings or byte sequences, which copies both. */
export const joining: CostModel = {
  estimate(args) {
    const size = sumRanges(sizeAt(args, 0), sizeAt(args, 1));
    return { cost: scaleRange(size, perCharacter), size };
  },
  actual: (args) => charactersCost(valueSize(args, 0) + valueSize(args, 1)),
};

/**
 * The cost of concatenating two lists. It is constant, because Kubernetes' cost model assumes that nothing is copied.
 */
export const joiningLists: CostModel = {
  estimate: (args) => ({ cost: exactly(1), size: sumRanges(sizeAt(args, 0), sizeAt(args, 1)) }),
  actual: () => 1,
};

/** The cost of a linear search through the list in the second argument. */
export const lookingUp: CostModel = {
  estimate: (args) => ({ cost: sizeAt(args, 1) }),
  actual: (args) => valueSize(args, 1),
};

/** Returns the cost of traversing a value once, including all nested values. */
function wholeCost(value: Value): number {
  if (typeof value === 'string') return Math.trunc(Buffer.byteLength(value) * perCharacter);
  if (value instanceof Uint8Array) return Math.trunc(value.length * perCharacter);
  let cost = 0;
  if (hasKind(value, 'list')) for (const element of listElements(value)) cost += wholeCost(element);
  else if (hasKind(value, 'map'))
    for (const key of value.keys()) cost += wholeCost(key) + wholeCost(value.get(key) ?? null);
  else cost = 1;
  return cost;
}

/** The cost of traversing a list or a string. */
export const reading: CostModel = {
  estimate(args) {
    const [target] = args;
    if (target?.type.kind !== 'list') return { cost: scaleRange(sizeAt(args, 0), perCharacter) };
    const isText = ['string', 'bytes'].includes(target.type.item.kind);
    const each = isText ? sumRanges(exactly(1), scaleRange(target.itemSize, perCharacter)) : exactly(1);
    return { cost: multiplyRanges(target.size, each) };
  },
  actual: ([first = null]) => wholeCost(first),
};

/** The base cost of creating a list. */
export const listCost = 10;
export const mapCost = 30;
export const objectCost = 40;

/**
 * Returns the value of an integer literal argument, clamped to at least 0. Returns `otherwise` if the argument is not
 * an integer literal.
 */
export function literalNumber(arg: Sized | undefined, otherwise: number): number {
  const value = arg?.literal;
  return typeof value === 'bigint' ? Math.max(0, Number(value)) : otherwise;
}

function newList(size: Range, factor: number): Estimate {
  return { cost: sumRanges(scaleRange(size, factor), exactly(1 + listCost)), size };
}

/** Returns the cost model of a function that creates a list whose size depends on the arguments. */
export function listCreationCost(size: (args: readonly Sized[]) => Range): CostModel {
  return {
    estimate: (args) => newList(size(args), 1),
    actual: () => 1 + listCost,
    ofResult: costSizeOf,
  };
}

export const flattening: CostModel = {
  estimate: (args) => newList(sizeAt(args, 0), literalNumber(args[1], args.length > 1 ? unbounded : 1)),
  actual: (args) => Math.trunc(valueSize(args, 0) * (typeof args[1] === 'bigint' ? Number(args[1]) : 1)) + 1 + listCost,
};

/**
 * Returns the cost model of a function that may compare every pair of elements, such as a sort. `keys` is the index of
 * the argument that holds the compared values.
 */
export function comparingAll(keys: number): CostModel {
  return {
    estimate(args) {
      const { type } = args[keys] ?? {};
      const isText = type?.kind === 'list' && ['string', 'bytes'].includes(type.item.kind);
      const size = sizeAt(args, keys);
      return newList(multiplyRanges(size, size), isText ? 2 + perCharacter : 2);
    },
    actual(args) {
      const elements = args[keys];
      const first = hasKind(elements, 'list') && elements.size > 0 ? elements.at(0) : null;
      const isText = typeof first === 'string' || first instanceof Uint8Array;
      return Math.trunc(valueSize(args, keys) ** 2 * (isText ? 2 + perCharacter : 2)) + 1 + listCost;
    },
  };
}

/** The cost of finding duplicates in a list. */
export const comparingDistinct: CostModel = {
  ...comparingAll(0),
  estimate: (args) => newList(multiplyRanges(sizeAt(args, 0), sizeAt(args, 0)), 2),
};

/**
 * Returns the cost model of a set function, which compares each element of one list with each element of another,
 * `times` times.
 */
export function comparingSets(times: number): CostModel {
  return {
    estimate: (args) => ({
      cost: sumRanges(scaleRange(multiplyRanges(sizeAt(args, 0), sizeAt(args, 1)), times), exactly(1)),
    }),
    actual: (args) => valueSize(args, 0) * valueSize(args, 1) * times + 1,
  };
}
