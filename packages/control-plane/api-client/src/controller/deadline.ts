/**
 * Runs one reconcile with a deadline. JavaScript can't stop a function, so an overdue reconcile keeps running: it only
 * loses its worker and its right to write.
 */
import { setMaxListeners } from 'node:events';
import { type Clock, OperatingError } from '@flotilla/base';

interface DeadlineOptions {
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly termEnded: AbortSignal;
  /** A leader that shuts down holds its lease until its reconciles have returned, so they may still write. */
  readonly shutdown: AbortSignal;
  /** Called at the deadline, with a promise that resolves when the work has returned or thrown. */
  readonly onOverdue: (returned: Promise<unknown>) => void;
}

export interface Deadline {
  /** Aborted at the deadline, or when the term ends. */
  readonly signal: AbortSignal;
  /** Returns a signal that is aborted at the deadline, or when the leadership is lost. */
  readonly writeSignal: () => AbortSignal;
}

/** @throws the error of `work`, or OperatingError `RECONCILE_TIMEOUT` at the deadline */
export async function runWithDeadline<T>(
  work: (deadline: Deadline) => Promise<T>,
  options: DeadlineOptions,
): Promise<T> {
  const { timeoutMs, clock, termEnded, shutdown } = options;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const [working, writing] = [new AbortController(), new AbortController()];
  setMaxListeners(0, working.signal, writing.signal);
  const timeoutError = (): Error =>
    new OperatingError(
      'RECONCILE_TIMEOUT',
      `the reconcile exceeded its deadline of ${timeoutMs} ms (reconcileTimeoutMs)`,
    );
  const endTerm = (): void => {
    if (!shutdown.aborted) writing.abort(new OperatingError('NOT_LEADER', 'this replica is no longer the leader'));
    working.abort();
  };
  const writeSignal = (): AbortSignal => {
    // The timer has not fired yet if the work has blocked the event loop.
    if (clock.monotonicMs() >= deadlineMs) writing.abort(timeoutError());
    if (termEnded.aborted) endTerm();
    return writing.signal;
  };

  termEnded.addEventListener('abort', endTerm);
  const running = work({ signal: working.signal, writeSignal });
  let fail: (error: Error) => void;
  const overdue = new Promise<never>((_, reject) => (fail = reject));
  const timer = clock.after(deadlineMs - clock.monotonicMs(), () => {
    const error = timeoutError();
    options.onOverdue(Promise.allSettled([running]));
    fail(error);
    writing.abort(error);
    working.abort(error);
  });
  try {
    return await Promise.race([running, overdue]);
  } finally {
    timer.cancel();
    termEnded.removeEventListener('abort', endTerm);
  }
}
