/** Function declarations. One table has each overload's signature, implementation and cost. */
import type { Meter } from '../cost/meter.ts';
import { type CostModel, one } from '../cost/model.ts';
import { hasKind, type Value } from '../values/value.ts';
import type { CelType } from '../types/type.ts';

/** A parameter's static type, and a guard for its runtime value. */
export interface Parameter<T extends Value = Value> {
  readonly type: CelType;
  accepts(value: Value): value is T;
}

/** One signature of a function. */
export interface Overload {
  /** True for `a.f(b)`. The receiver is the first parameter. */
  readonly isMember: boolean;
  readonly parameters: readonly CelType[];
  readonly result: CelType;
  readonly cost: CostModel;
  /**
   * Charges the meter and runs the function. No argument is a `Failure`.
   * @returns undefined if the argument types do not match.
   */
  readonly call: (args: readonly Value[], meter: Meter) => Value | undefined;
}

/** Name → overloads. A namespace is part of the name: `sets.contains`. */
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
  /** Default: 1. */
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
      // Some functions, such as `size`, cost one unit but scan a whole string.
      for (const value of args) if (typeof value === 'string') meter.touchText(value.length);
      const result = run(args, meter);
      if (cost.ofResult && !hasKind(result, 'failure')) meter.charge(cost.ofResult(result));
      return result;
    },
  };
}

/** Called as `f(a, b)`. */
export function globalOverload<const P extends readonly Parameter[]>(declaration: Declaration<P>): Overload {
  return declare(false, declaration);
}

/** Called as `a.f(b)`. */
export function memberOverload<const P extends readonly Parameter[]>(declaration: Declaration<P>): Overload {
  return declare(true, declaration);
}

/** Merges libraries. A function that several of them define gets all their overloads. */
export function joinFunctions(...libraries: readonly Functions[]): Functions {
  const joined = new Map<string, readonly Overload[]>();
  for (const library of libraries) {
    for (const [name, overloads] of library) joined.set(name, [...(joined.get(name) ?? []), ...overloads]);
  }
  return joined;
}
