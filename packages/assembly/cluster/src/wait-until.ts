/** How a command waits for a step. */
import { type Clock, OperatingError, errorMessageOf, sleep } from '@flotilla/base';

export interface CommandContext {
  readonly clock: Clock;
  /** Aborted when the user interrupts the command. */
  readonly signal: AbortSignal;
  /** Shows progress: a sentence without a full stop. */
  readonly report: (text: string) => void;
}

const pollMs = 200;

/** Long enough for a small machine under load. */
const stepTimeoutMs = 120_000;

/**
 * Polls until nothing is missing.
 * @param whatIsMissing returns a clause for the user; what it throws counts as one
 * @throws OperatingError `NOT_READY` with the last clause; the signal's reason
 */
export async function waitUntil(
  { clock, signal }: Pick<CommandContext, 'clock' | 'signal'>,
  whatIsMissing: () => Promise<string | undefined>,
  timeoutMs = stepTimeoutMs,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    const missing = await whatIsMissing().catch(errorMessageOf);
    signal.throwIfAborted();
    if (missing === undefined) return;
    if (clock.monotonicMs() > deadlineMs) {
      throw new OperatingError('NOT_READY', `gave up after ${timeoutMs / 1000} s: ${missing}`);
    }
    await sleep(clock, pollMs, signal);
  }
}
