/**
 * Defines a history of calls to a shared object, and the sequential model that the object should follow. Times only
 * need to be ordered. A call with an unknown outcome may have taken effect at any moment after it was made, or never.
 */

export interface Operation<Input, Output> {
  readonly client: number;
  readonly input: Input;
  readonly calledAt: number;
  /** The return time and output of the call, or undefined if the outcome is unknown. */
  readonly result: { readonly at: number; readonly output: Output } | undefined;
}

export type History<Input, Output> = readonly Operation<Input, Output>[];

/** The sequential specification of a shared object. Its states are immutable. */
export interface Model<Input, Output, State> {
  readonly initial: State;
  /**
   * Returns the state after `input`, or undefined if the object could not have produced `output`. An undefined `output`
   * matches any result. Returning the same state object means that nothing changed.
   */
  step(state: State, input: Input, output: Output | undefined): State | undefined;
  /** Returns a string that is the same for two states if and only if they are equal. */
  fingerprint(state: State): string;
}

/** Splits a history into the histories of independent objects. The whole history is linearizable if every part is. */
export function partitionHistory<Input, Output>(
  history: History<Input, Output>,
  partOf: (input: Input) => string,
): ReadonlyMap<string, History<Input, Output>> {
  const parts = new Map<string, Operation<Input, Output>[]>();
  for (const operation of history) {
    const name = partOf(operation.input);
    const part = parts.get(name);
    if (part) part.push(operation);
    else parts.set(name, [operation]);
  }
  return parts;
}
