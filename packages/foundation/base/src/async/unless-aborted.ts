import { OperatingError } from '../errors.ts';

/**
 * Waits for work that does not take a signal. After an abort the work continues, and its later failure is ignored.
 * @throws what the work throws, OperatingError `ABORTED` when the signal comes first.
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
