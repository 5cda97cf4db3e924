import { OperatingError } from '../errors.ts';

/**
 * Waits for work that does not take a signal. After an abort the work continues, and its later failure is ignored.
 * @throws what the work throws, OperatingError `ABORTED` when the signal comes first.
 */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const giveUp = (): void => reject(new OperatingError('ABORTED', 'the wait was given up', { cause: signal.reason }));
    if (signal.aborted) giveUp();
    signal.addEventListener('abort', giveUp, { once: true });
    void work.then(resolve, reject).finally(() => signal.removeEventListener('abort', giveUp));
  });
}
