/** Implements `Keys.watch`. */
import { type WatchBatch, prefixRange } from '@flotilla/store-client';
import type { Change, KeyWatch, KeyWatchOptions } from './api.ts';
import { onAbort, throwIfStopped } from './connection.ts';
import { checkArgument, checkOptions, checkPositiveInteger } from './errors.ts';
import { type Keyspace, absoluteKey, relativeKey, toEntry } from './keyspace.ts';

export async function openWatch<T>(space: Keyspace<T>, prefix: string, options: KeyWatchOptions): Promise<KeyWatch<T>> {
  checkOptions(options, ['fromRevision', 'onInvalid', 'signal']);
  const { fromRevision, signal } = options;
  if (fromRevision !== undefined) checkPositiveInteger(fromRevision, 'fromRevision');
  const range = prefixRange(absoluteKey(space, prefix));
  const stop = new AbortController();
  const watch = space.connection.etcd.watch({ ...range, startRevision: fromRevision ?? 0, signal: stop.signal });
  const batches: AsyncIterator<WatchBatch, unknown> = watch[Symbol.asyncIterator]();
  const cancel = async (): Promise<void> => {
    stop.abort();
    await batches.return?.();
  };
  const stopListening = onAbort(signal, () => void cancel());
  const close = (): Promise<void> => {
    stopListening();
    return cancel();
  };
  try {
    await batches.next();
    throwIfStopped(space.connection, signal);
  } catch (error) {
    await close();
    throw error;
  }

  let isIterated = false;
  async function* changes(): AsyncGenerator<Change<T>, void> {
    checkArgument(!isIterated, 'a watch can be iterated only once');
    isIterated = true;
    try {
      for await (const batch of { [Symbol.asyncIterator]: () => batches }) {
        for (const { type, kv } of batch.type === 'events' ? batch.events : []) {
          if (stop.signal.aborted) return;
          if (type === 'delete')
            yield { type, key: relativeKey(space, kv), value: undefined, revision: kv.modRevision };
          const entry = type === 'put' && toEntry(space, kv, options);
          if (entry) yield { type: 'put', ...entry };
        }
      }
    } finally {
      await close();
    }
  }
  return { [Symbol.asyncIterator]: changes, close, [Symbol.asyncDispose]: close };
}
