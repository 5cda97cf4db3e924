/** Polls a condition that offers nothing to subscribe to. */

/** Long enough that only a real failure reaches it, whatever else the machine does. */
export const timeoutMs = 120_000;

/**
 * Resolves when `condition` holds. What it throws ends the wait at once.
 * @param what completes "timed out waiting until …"
 */
export async function until(what: string, condition: () => boolean | Promise<boolean>, pauseMs = 50): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}`);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
