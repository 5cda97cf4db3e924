/** Provides `until`, which polls a condition for which there is no event to wait on. */
import { setTimeout as delay } from 'node:timers/promises';

/**
 * The default timeout of waits in tests, in milliseconds. It is long enough that only a real failure reaches it, even
 * on an overloaded machine.
 */
export const timeoutMs = 120_000;

const maxBackOffMs = 1_200;

let maxWaitMs = timeoutMs;

/**
 * Sets the timeout of all later `until` calls in this process. Tests on a slow emulated machine use it to wait longer.
 */
export function extendWaits(ms: number): void {
  maxWaitMs = ms;
}

/**
 * Polls `condition` until it is true. If `condition` throws, the wait fails immediately. A slow condition, such as one
 * that runs kubectl, is polled less often the longer the wait lasts.
 * @param what completes the error message "timed out waiting until …"
 */
export async function until(what: string, condition: () => boolean | Promise<boolean>, pauseMs = 50): Promise<void> {
  const startMs = performance.now();
  for (let askedMs = startMs; !(await condition()); askedMs = performance.now()) {
    const [tookMs, waitedMs] = [performance.now() - askedMs, performance.now() - startMs];
    if (waitedMs > maxWaitMs) throw new Error(`timed out waiting until ${what}`);
    await delay(Math.max(pauseMs, Math.min(4 * tookMs, waitedMs, maxBackOffMs)));
  }
}
