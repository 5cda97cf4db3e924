/**
 * Tracks the runtime cost of an evaluation in Kubernetes' cost units, and aborts it at the limit. Some operations cost
 * one unit for any amount of data, such as comparing two objects. The elements that they read are counted separately
 * against the same limit, so that an evaluation cannot block the event loop for long.
 */

/** Cost limit for one evaluation of an expression, in Kubernetes' CEL cost units. */
export const callLimit = 1_000_000;
/**
 * Maximum number of elements that all expressions evaluated on one object may read in total. This limit is separate
 * from the cost limit because a low-cost expression can read many elements.
 */
export const objectTouchesMax = 2_000_000;
/**
 * An evaluation may read only a limited number of elements. This many characters of a string count as one element,
 * because characters are faster to read and copy.
 */
const charactersPerElement = 50;

/** Thrown by the meter when an evaluation exceeds its cost limit. `Program.evaluate` catches it. */
export class LimitExceeded extends Error {
  constructor() {
    super('operation cancelled: actual cost limit exceeded');
  }
}

export interface Meter {
  readonly cost: number;
  readonly touched: number;
  charge(cost: number): void;
  /** Counts elements that an operation is about to read. */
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
