/** @throws when `end` is aborted before the condition holds: nobody waits for it any more. */
export async function until(condition: () => boolean | Promise<boolean>, end?: AbortSignal): Promise<void> {
  while (!(await condition())) {
    end?.throwIfAborted();
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
