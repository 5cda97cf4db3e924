/** Applies an idle timeout to a stream, so that a stalled sender cannot hold a shared resource indefinitely. */
import { OperatingError } from '../errors.ts';
import type { Clock } from '../time/clock.ts';

/**
 * Yields the items of `source`, with a timeout for each item. Time that the consumer spends between items does not
 * count. The caller must close the source.
 * @throws OperatingError `INPUT_STALLED` if the source takes longer than `stallMs` to produce an item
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
