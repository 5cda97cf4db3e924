/** Polls a condition that offers nothing to subscribe to. */
import { setTimeout as delay } from 'node:timers/promises';

/** Long enough that only a real failure reaches it, whatever else the machine does. */
export const timeoutMs = 120_000;

const maxBackOffMs = 1_200;

let maxWaitMs = timeoutMs;

/** Gives every later `until` of this process more time, for tests of an emulated machine. */
export function extendWaits(ms: number): void {
  maxWaitMs = ms;
}

/**
 * Resolves when `condition` holds. What it throws ends the wait at once. A costly condition, such as one that runs kubectl, is polled
 * less often as the wait goes on.
 * @param what completes "timed out waiting until …"
 */
export async function until(what: string, condition: () => boolean | Promise<boolean>, pauseMs = 50): Promise<void> {
  const startMs = performance.now();
  for (let askedMs = startMs; !(await condition()); askedMs = performance.now()) {
    const [tookMs, waitedMs] = [performance.now() - askedMs, performance.now() - startMs];
    if (waitedMs > maxWaitMs) throw new Error(`timed out waiting until ${what}`);
    await delay(Math.max(pauseMs, Math.min(4 * tookMs, waitedMs, maxBackOffMs)));
  }
}
