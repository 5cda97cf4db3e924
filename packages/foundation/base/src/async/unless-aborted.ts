/** Makes the wait for a promise abortable when the underlying operation does not accept an AbortSignal. */
import { OperatingError } from '../errors.ts';

/**
 * Waits for `work` or until `signal` is aborted. An abort does not cancel the work, and a later rejection of `work` is
 * ignored.
 * @throws the error of `work`, or OperatingError `ABORTED` if the signal is aborted first
 */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(new OperatingError('ABORTED', 'the wait was aborted', { cause: signal.reason }));
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort, { once: true });
    void work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}
