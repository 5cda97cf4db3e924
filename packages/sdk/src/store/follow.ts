/**
 * Follows the state of a prefix, for views, locks and observers. The watch is established before the keys are loaded, so
 * it never needs history. After every interruption the keys are loaded again. That one rule covers failovers,
 * compactions, and a store whose revision went back because it was restored.
 */
import { sleep } from '@flotilla/base';
import { type WatchEvent, prefixRange } from '@flotilla/store-client';
import { type Connection, retryPauseMs } from './connection.ts';
import { isOutage, isStoreError } from './errors.ts';
import { type Snapshot, readSnapshot } from './pages.ts';

export interface Update {
  /** If true, `events` has a put for every key, and replaces all earlier updates. */
  readonly isSnapshot: boolean;
  readonly revision: number;
  readonly events: readonly Pick<WatchEvent, 'type' | 'kv'>[];
}

interface FollowOptions {
  readonly prefix: string;
  readonly signal?: AbortSignal;
  /** Omits the puts that follow a snapshot. */
  readonly noPut?: boolean;
  /** Replaces the plain read of the prefix. */
  readonly load?: () => Promise<Snapshot>;
}

/** Yields a snapshot first. Ends when the signal is aborted or the client is closed, and throws only lasting errors. */
export async function* follow(
  { etcd, clock, closed }: Connection,
  options: FollowOptions,
): AsyncGenerator<Update, void> {
  const { prefix, load = () => readSnapshot(etcd.kv, options), ...watchOptions } = options;
  const isStopped = (): boolean => closed.aborted || options.signal?.aborted === true;
  let revision = 0;
  while (!isStopped()) {
    try {
      for await (const batch of etcd.watch({ ...prefixRange(prefix), ...watchOptions, startsOver: true })) {
        if (batch.type === 'created') {
          const snapshot = await load();
          revision = snapshot.revision;
          yield { isSnapshot: true, revision, events: snapshot.kvs.map((kv) => ({ type: 'put', kv })) };
        }
        const events = batch.type === 'events' ? batch.events.filter(({ kv }) => kv.modRevision > revision) : [];
        const last = events.at(-1);
        if (last) yield { isSnapshot: false, revision: last.kv.modRevision, events };
      }
    } catch (error) {
      if (!isStopped() && !isOutage(error) && !isStoreError(error, 'ETCD_COMPACTED')) throw error;
      await sleep(clock, retryPauseMs, closed, options.signal);
    }
  }
}
