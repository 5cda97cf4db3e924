/** Bounds how long a sender may stay silent while its stream holds something that others need. */
import { OperatingError } from '../errors.ts';
import type { Clock } from '../time/clock.ts';

/**
 * Passes the items on. Only the time spent waiting for the source counts. The caller must close the source.
 * @throws OperatingError `INPUT_STALLED` if an item takes longer than `stallMs`
 */
export async function* limitStalls<T>(
  source: AsyncIterator<T>,
  clock: Clock,
  stallMs: number,
): AsyncGenerator<T, void> {
  for (;;) {
    const next = await new Promise<IteratorResult<T>>((resolve, reject) => {
      const stalled = (): void =>
        reject(new OperatingError('INPUT_STALLED', `nothing arrived for ${stallMs / 1000} s`));
      const timer = clock.after(stallMs, stalled);
      source
        .next()
        .finally(() => timer.cancel())
        .then(resolve, reject);
    });
    if (next.done === true) return;
    yield next.value;
  }
}
