/**
 * Counts what an evaluation costs while it runs, and ends it at its limit. Costs are Kubernetes' own units. Some operations cost one
 * unit for any amount of data, such as the comparison of two objects. The elements that they read are counted separately, against the
 * same limit, so that an evaluation can't block the only thread for longer than its limit allows.
 */

/** The highest cost of one expression, in Kubernetes' units. */
export const callLimit = 1_000_000;
/** The most elements that all expressions about one object may read. An expression that costs little may read much. */
export const objectTouchesMax = 2_000_000;
/** This many characters count as one element, because characters are faster to read and copy. */
const charactersPerElement = 50;

/** Thrown by the meter, caught where the evaluation began. */
export class LimitExceeded extends Error {
  constructor() {
    super('operation cancelled: actual cost limit exceeded');
  }
}

export interface Meter {
  readonly cost: number;
  readonly touched: number;
  charge(cost: number): void;
  /** Counts elements that an operation is about to look at. */
  touch(elements: number): void;
  /** Counts characters that an operation is about to read or write. */
  touchText(characters: number): void;
}

export function startMeter(limit = callLimit): Meter {
  let cost = 0;
  let touched = 0;
  const touch = (elements: number): void => {
    touched += elements;
    if (touched > limit) throw new LimitExceeded();
  };
  return {
    get cost() {
      return cost;
    },
    get touched() {
      return touched;
    },
    charge(added) {
      cost += added;
      if (cost > limit) throw new LimitExceeded();
    },
    touch,
    touchText: (characters) => touch(characters / charactersPerElement),
  };
}
