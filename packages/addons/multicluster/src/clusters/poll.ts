import { type Clock, OperatingError, sleep, systemClock } from '@flotilla/base';

interface PollOptions {
  readonly signal: AbortSignal | undefined;
  readonly clock?: Clock;
  /** Default: 120 s. */
  readonly timeoutMs?: number | undefined;
}

/**
 * Polls until `read` returns a truthy value.
 * @param what completes "timed out waiting for …"
 * @throws OperatingError `TIMEOUT`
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
