/**
 * Types and helpers for declaring CEL functions. A declaration holds an overload's signature, implementation and cost
 * model in one place.
 */
import type { Meter } from '../cost/meter.ts';
import { type CostModel, one } from '../cost/model.ts';
import { hasKind, type Value } from '../values/value.ts';
import type { CelType } from '../types/type.ts';

/** A function parameter: its static type, and a type guard for its runtime value. */
export interface Parameter<T extends Value = Value> {
  readonly type: CelType;
  accepts(value: Value): value is T;
}

/** One overload of a CEL function: its signature, cost model and implementation. */
export interface Overload {
  /** True if the overload is called as a method, as in `a.f(b)`. The receiver is then the first parameter. */
  readonly isMember: boolean;
  readonly parameters: readonly CelType[];
  readonly result: CelType;
  readonly cost: CostModel;
  /**
   * Charges the meter and runs the function. The caller must not pass a `Failure` as an argument.
   * @returns the result, or undefined if the argument types do not match this overload
   */
  readonly call: (args: readonly Value[], meter: Meter) => Value | undefined;
}

/**
 * A library of CEL functions: the overloads of each function, keyed by name. The name includes any namespace, as in
 * `sets.contains`.
 */
export type Functions = ReadonlyMap<string, readonly Overload[]>;

type Accepted<P extends readonly Parameter[]> = {
  readonly [K in keyof P]: P[K] extends Parameter<infer T> ? T : never;
};

function areAccepted<P extends readonly Parameter[]>(
  values: readonly Value[],
  parameters: P,
): values is Accepted<P> & readonly Value[] {
  return parameters.every((parameter, index) => parameter.accepts(values[index] ?? null));
}

export interface Declaration<P extends readonly Parameter[]> {
  readonly takes: P;
  readonly gives: CelType;
  /** The cost model of a call. Default: a constant cost of 1. */
  readonly cost?: CostModel;
  readonly run: (args: Accepted<P>, meter: Meter) => Value;
}

function declare<const P extends readonly Parameter[]>(
  isMember: boolean,
  { takes, gives, cost = one, run }: Declaration<P>,
): Overload {
  return {
    isMember,
    parameters: takes.map(({ type }) => type),
    result: gives,
    cost,
    call(args, meter) {
      if (!areAccepted(args, takes)) return undefined;
      meter.charge(cost.actual(args));
      // Also meter the length of string arguments, because some functions, such as `size`, cost only one unit but scan
      // the whole string.
      for (const value of args) if (typeof value === 'string') meter.touchText(value.length);
      const result = run(args, meter);
      if (cost.ofResult && !hasKind(result, 'failure')) meter.charge(cost.ofResult(result));
      return result;
    },
  };
}

/** Declares an overload that is called as a global function: `f(a, b)`. */
export function globalOverload<const P extends readonly Parameter[]>(declaration: Declaration<P>): Overload {
  return declare(false, declaration);
}

/** Declares an overload that is called as a method: `a.f(b)`. */
export function memberOverload<const P extends readonly Parameter[]>(declaration: Declaration<P>): Overload {
  return declare(true, declaration);
}

/** Merges function libraries into one. A function that several libraries define gets the overloads from all of them. */
export function joinFunctions(...libraries: readonly Functions[]): Functions {
  const joined = new Map<string, readonly Overload[]>();
  for (const library of libraries) {
    for (const [name, overloads] of library) joined.set(name, [...(joined.get(name) ?? []), ...overloads]);
  }
  return joined;
}
