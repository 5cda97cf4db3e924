/** A computation that yields between its steps, so that its caller can let other work run. */
export type Steps<T> = Generator<void, T, void>;

/** Runs all steps without a pause. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Returns a result that is already known, for a caller that takes steps. */
export function* noSteps<T>(result: T): Steps<T> {
  yield;
  return result;
}
