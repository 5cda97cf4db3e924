/**
 * The storage of the in-memory API server. Every change gets a revision and is appended to a log, from which watches
 * are served. The log can be compacted.
 */
import { type KubeObject, expired, resourceVersionTooLarge } from '@flotilla/api';
import { type AsyncQueue, createAsyncQueue } from '@flotilla/base';

/** One change to one stored object. `object` is undefined if the change is a deletion. */
export interface Change {
  readonly revision: number;
  readonly collection: string;
  readonly key: string;
  readonly old: KubeObject | undefined;
  readonly object: KubeObject | undefined;
}

/**
 * An event on a watch: either a change, or a bookmark, which confirms that all changes up to its revision have been
 * delivered.
 */
export type HistoryEvent = Change | { readonly bookmark: number };

export interface History {
  readonly revision: number;
  get(collection: string, key: string): KubeObject | undefined;
  list(collection: string): readonly KubeObject[];
  /**
   * Stores the object at the next revision, or deletes the key if `object` is undefined.
   * @returns the stored object, with its new resourceVersion
   */
  put(collection: string, key: string, object: KubeObject | undefined): KubeObject | undefined;
  /** Advances the revision without changing any object, which simulates a write to an unrelated key. */
  tick(): number;
  /**
   * Starts a watch, and returns a queue of all past and future changes to the collection after revision `after`. If
   * `bookmark` is true, a bookmark is sent after the past changes.
   */
  follow(collection: string, after: number, options: { readonly bookmark: boolean }): AsyncQueue<HistoryEvent>;
  unfollow(queue: AsyncQueue<HistoryEvent>): void;
  /** Discards the change log up to the current revision, so that watches from older revisions fail. */
  compact(): void;
  /** Ends all watches, as a server restart would. If `error` is given, the watches fail with that error. */
  breakWatches(error?: Error): void;
  /** Sends a bookmark with the current revision to all watches. */
  bookmark(): void;
  /**
   * Delays the watch events of one collection until `releaseWatches`, which simulates a slow network. Lists and gets
   * still return the latest state.
   */
  holdWatches(collection: string): void;
  releaseWatches(): void;
}

export function createHistory(): History {
  const collections = new Map<string, Map<string, KubeObject>>();
  const log: Change[] = [];
  const followers = new Map<AsyncQueue<HistoryEvent>, { readonly collection: string; readonly after: number }>();
  let held: { readonly collection: string; readonly changes: Change[] } | undefined;
  let revision = 1;
  let compacted = 0;

  const collectionOf = (name: string): Map<string, KubeObject> => {
    const found = collections.get(name) ?? new Map<string, KubeObject>();
    collections.set(name, found);
    return found;
  };

  const deliver = (change: Change): void => {
    for (const [queue, { collection, after }] of followers) {
      if (collection === change.collection && after < change.revision) queue.push(change);
    }
  };

  return {
    get revision() {
      return revision;
    },
    get: (collection, key) => collectionOf(collection).get(key),
    list: (collection) =>
      [...collectionOf(collection).entries()].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, o]) => o),
    put(collection, key, object) {
      revision++;
      const objects = collectionOf(collection);
      const old = objects.get(key);
      const written = object && withResourceVersion(object, revision);
      if (written) objects.set(key, written);
      else objects.delete(key);
      const change = { revision, collection, key, old, object: written };
      log.push(change);
      if (held?.collection === collection) held.changes.push(change);
      else deliver(change);
      return written;
    },
    tick: () => ++revision,
    follow(collection, after, { bookmark }) {
      if (after < compacted) throw expired(`too old resource version: ${after} (${compacted})`);
      if (after > revision) throw resourceVersionTooLarge({ requested: after, current: revision });
      const queue = createAsyncQueue<HistoryEvent>(Infinity);
      const firstHeld = held?.changes[0]?.revision ?? Infinity;
      const isDue = (change: Change): boolean =>
        change.collection === collection &&
        change.revision > after &&
        (held?.collection !== collection || change.revision < firstHeld);
      for (const change of log) if (isDue(change)) queue.push(change);
      const shown = held?.collection === collection ? Math.min(revision, firstHeld - 1) : revision;
      if (bookmark) queue.push({ bookmark: Math.max(after, shown) });
      followers.set(queue, { collection, after });
      return queue;
    },
    unfollow: (queue) => void followers.delete(queue),
    compact() {
      compacted = revision;
      log.length = 0;
    },
    breakWatches(error) {
      for (const queue of followers.keys()) {
        if (error) queue.fail(error);
        else queue.end();
      }
      followers.clear();
    },
    bookmark() {
      for (const queue of followers.keys()) queue.push({ bookmark: revision });
    },
    holdWatches(collection) {
      held ??= { collection, changes: [] };
    },
    releaseWatches() {
      const released = held?.changes ?? [];
      held = undefined;
      for (const change of released) deliver(change);
    },
  };
}

export function withResourceVersion(object: KubeObject, revision: number): KubeObject {
  return { ...object, metadata: { ...object.metadata, resourceVersion: String(revision) } };
}
