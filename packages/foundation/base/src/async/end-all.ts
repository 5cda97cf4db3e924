/** Helpers for shutdown code, which must run every cleanup step even if some steps fail. */

export type EndStep = () => Promise<void> | void;

/**
 * Runs all cleanup steps in order, continuing after a failure so that one failed step does not leave other resources
 * open.
 * @throws the first error. Later errors are discarded, because they are usually caused by the first.
 */
export async function endAll(steps: readonly EndStep[]): Promise<void> {
  const failures = await failuresOf(steps);
  if (failures.length > 0) throw failures[0];
}

/**
 * Runs all cleanup steps after an error, like `endAll`, and then rethrows that error.
 * @throws `failure`, whether or not the steps succeed
 */
export async function endAfter(failure: unknown, steps: readonly EndStep[]): Promise<never> {
  await failuresOf(steps);
  throw failure;
}

async function failuresOf(steps: readonly EndStep[]): Promise<readonly unknown[]> {
  const failures: unknown[] = [];
  for (const step of steps) {
    try {
      await step();
    } catch (error) {
      failures.push(error);
    }
  }
  return failures;
}

/**
 * Like `Promise.all`, but waits for every promise to settle before it rejects.
 * @throws the first failure in list order.
 */
export async function allEnded<T extends readonly unknown[] | []>(
  begun: T,
): Promise<{ -readonly [P in keyof T]: Awaited<T[P]> }> {
  await Promise.allSettled(begun);
  return await Promise.all(begun);
}
