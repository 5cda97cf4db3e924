/** Shuts down several parts, even if some of them fail to close. */

export type EndStep = () => Promise<void> | void;

/**
 * Runs the steps in order, even after one has failed: a part that cannot close must not keep the others open.
 * @throws the first failure. Later ones are mostly its consequences.
 */
export async function endAll(steps: readonly EndStep[]): Promise<void> {
  const failures = await failuresOf(steps);
  if (failures.length > 0) throw failures[0];
}

/**
 * Like `endAll`, to clean up after `failure`.
 * @throws `failure`, whether or not the steps succeed.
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
