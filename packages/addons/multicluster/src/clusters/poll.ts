/** This file has `pollUntil`, which polls for a condition with exponential backoff and a timeout. */
import { type Clock, OperatingError, sleep, systemClock } from '@flotilla/base';

interface PollOptions {
  readonly signal: AbortSignal | undefined;
  readonly clock?: Clock;
  /** How long to poll before giving up, in milliseconds. Default: 120 s. */
  readonly timeoutMs?: number | undefined;
}

/**
 * Calls `read` repeatedly until it returns a truthy value, and returns that value.
 * @param what describes what is awaited, for the error message "timed out waiting for …"
 * @throws OperatingError `TIMEOUT` if the timeout expires first
 */
export async function pollUntil<T>(
  what: string,
  read: () => Promise<T | false | undefined>,
  { signal, clock = systemClock, timeoutMs = 120_000 }: PollOptions,
): Promise<T> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (let delayMs = 20; clock.monotonicMs() < deadlineMs; delayMs = Math.min(2 * delayMs, 500)) {
    const value = await read();
    if (value) return value;
    await sleep(clock, delayMs, signal);
    signal?.throwIfAborted();
  }
  throw new OperatingError('TIMEOUT', `timed out waiting for ${what}`);
}
