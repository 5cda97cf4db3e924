/**
 * Follows the state of keys, for views, locks and the recipes. The watch is established before the keys are loaded, so
 * it never needs history. After every interruption the keys are loaded again. That one rule covers failovers,
 * compactions, and a store whose revision went back because it was restored.
 */
import { sleep } from '@flotilla/base';
import { type KeyRange, type KeyValue, type WatchEvent, prefixRange } from '@flotilla/store-client';
import { type Connection, retryPauseMs } from './connection.ts';
import { isOutage, isStoreError } from './errors.ts';
import type { CreatedKey } from './fence.ts';
import { type Snapshot, readSnapshot } from './pages.ts';

export interface Update {
  /** If true, `events` has a put for every key, and replaces all earlier updates. */
  readonly isSnapshot: boolean;
  readonly revision: number;
  readonly events: readonly Pick<WatchEvent, 'type' | 'kv'>[];
}

interface FollowOptions {
  readonly signal?: AbortSignal;
  /** Omits the puts that follow a snapshot. */
  readonly noPut?: boolean;
  readonly noDelete?: boolean;
  /** Called when updates stop, until the next snapshot. */
  readonly onInterrupted?: () => void;
}

/** Yields the updates of a prefix, as {@link followRange} does. */
export function follow(
  connection: Connection,
  { prefix, ...options }: FollowOptions & { readonly prefix: string },
): AsyncGenerator<Update, void> {
  const load = (): Promise<Snapshot> => readSnapshot(connection.etcd.kv, { ...options, prefix });
  return followRange(connection, { ...options, ...prefixRange(prefix) }, load);
}

/** Like {@link follow}, without loading the keys. A snapshot is empty, and means that any key may have changed. */
export function followChanges(
  connection: Connection,
  { prefix, ...options }: FollowOptions & { readonly prefix: string },
): AsyncGenerator<Update, void> {
  const load = (): Promise<Snapshot> => Promise.resolve({ revision: 0, kvs: [] });
  return followRange(connection, { ...options, ...prefixRange(prefix) }, load);
}

/** Yields the state of one key, at once and whenever it may have changed. */
export async function* followKey(
  connection: Connection,
  options: FollowOptions & { readonly key: string },
): AsyncGenerator<KeyValue | undefined, void> {
  const load = async (): Promise<Snapshot> => {
    const { header, kvs } = await connection.etcd.kv.range({ key: options.key }, options);
    return { revision: header.revision, kvs };
  };
  for await (const { events } of followRange(connection, options, load)) {
    const last = events.at(-1);
    yield last?.type === 'put' ? last.kv : undefined;
  }
}

/** Resolves when the key has been deleted, the signal is aborted or the client is closed. */
export async function untilDeleted(connection: Connection, created: CreatedKey, signal: AbortSignal): Promise<void> {
  for await (const kv of followKey(connection, { key: created.key, signal, noPut: true })) {
    if (kv?.createRevision !== created.createRevision) return;
  }
}

/** Yields a snapshot first. Ends when the signal is aborted or the client is closed, and throws only lasting errors. */
async function* followRange(
  { etcd, clock, closed }: Connection,
  options: FollowOptions & KeyRange,
  load: () => Promise<Snapshot>,
): AsyncGenerator<Update, void> {
  const isStopped = (): boolean => closed.aborted || options.signal?.aborted === true;
  let revision = 0;
  while (!isStopped()) {
    try {
      for await (const batch of etcd.watch({ ...options, startsOver: true })) {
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
      // oxlint-disable-next-line mechanisms/no-sleep-loop -- a generator resumes its stream
      await sleep(clock, retryPauseMs, closed, options.signal);
    }
  }
}
