/** Waits in real time. The timer and the clock are captured at load, because a test may later replace them with fakes. */
import { performance } from 'node:perf_hooks';
import timers from 'node:timers/promises';
import { OperatingError } from '@flotilla/base';

export const pause: (delayMs: number) => Promise<void> = timers.setTimeout;
export const monotonicMs = performance.now.bind(performance);
export const defaultTimeoutMs = 30_000;
export const pollMs = 25;

/** @throws OperatingError `NOT_READY` if `holds` has not returned true after 30 s */
export async function pollUntil(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
  const deadlineMs = monotonicMs() + defaultTimeoutMs;
  while (!(await holds())) {
    if (monotonicMs() > deadlineMs)
      throw new OperatingError('NOT_READY', `timed out after ${defaultTimeoutMs / 1000} s waiting until ${what}`);
    await pause(pollMs);
  }
}
