/**
 * Defines `Steps`, a synchronous computation written as a generator. It yields between steps so that the caller can let
 * other work run.
 */
export type Steps<T> = Generator<void, T, void>;

/** Runs a `Steps` computation to completion without pausing, and returns its result. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Wraps an already computed result as `Steps`. */
export function* noSteps<T>(result: T): Steps<T> {
  yield;
  return result;
}
