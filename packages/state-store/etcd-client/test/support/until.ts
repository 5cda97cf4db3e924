/**
 * Polls `condition` every 5 ms until it is true.
 * @throws the signal's reason if `end` is aborted first.
 */
export async function until(condition: () => boolean | Promise<boolean>, end?: AbortSignal): Promise<void> {
  while (!(await condition())) {
    end?.throwIfAborted();
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
