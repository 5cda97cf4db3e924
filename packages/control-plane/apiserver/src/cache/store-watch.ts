/**
 * The API server's single watch on the store, which covers all keys and feeds all watch caches. Because it receives
 * every change in revision order, its position is the store's own revision: once the watch has reached a revision that
 * was read from the store, the caches contain every change up to that revision. This avoids progress requests, which
 * some versions of etcd answer out of order.
 *
 * Invariant: `revision` advances only after all changes up to it have been delivered to their subscribers, and in the
 * same event loop iteration.
 */
import { type Logger, type RepeatOptions, Wakeup, assert, repeat } from '@flotilla/base';
import { type EtcdClient, CompactedError, type KeyValue, type WatchBatch, allKeys } from '@flotilla/store-client';

/** One change of a key. */
export interface StoreChange {
  readonly type: 'put' | 'delete';
  readonly key: string;
  readonly revision: number;
  /** The key-value pair after a put. For a delete, only its key and revision are set. */
  readonly kv: KeyValue;
}

export interface Subscriber {
  /** Receives the changes under the subscriber's prefix, in order. It is called synchronously and must not throw. */
  onChanges(changes: readonly StoreChange[]): void;
  /**
   * Called when changes were missed because the store compacted them while it was unreachable. The subscriber must
   * reload its state.
   */
  onLost(): void;
}

export interface StoreWatch {
  /** The revision up to which all changes have been delivered to subscribers. */
  readonly revision: number;
  /** Delivers the changes under `prefix` to the subscriber. Returns a function that unsubscribes. */
  subscribe(prefix: string, subscriber: Subscriber): () => void;
  /**
   * Waits until the watch has reached `revision` and resolves to true. Resolves to false if the signal is aborted
   * first.
   */
  reached(revision: number, signal: AbortSignal): Promise<boolean>;
  /** Resolves when the watch is first established. */
  readonly standing: Promise<void>;
}

interface Waiter {
  readonly revision: number;
  readonly resolve: () => void;
}

/** Creates the store watch. Its `run` method receives changes from the store until the signal is aborted. */
export function createStoreWatch(
  client: EtcdClient,
  logger: Logger,
): StoreWatch & { run(signal: AbortSignal): Promise<void> } {
  const subscriptions = new Map<string, Set<Subscriber>>();
  const waiters = new Set<Waiter>();
  let revision = 0;
  let announceStanding: () => void = () => undefined;
  const standing = new Promise<void>((resolve) => {
    announceStanding = resolve;
  });

  const advance = (to: number): void => {
    if (to <= revision) return;
    revision = to;
    for (const waiter of waiters) if (waiter.revision <= revision) waiter.resolve();
  };

  const handOut = (batch: Extract<WatchBatch, { type: 'events' }>): void => {
    const bySubscriber = new Map<Subscriber, StoreChange[]>();
    let last = 0;
    for (const { type, kv } of batch.events) {
      const change: StoreChange = { type, key: decodeStoreKey(kv), revision: kv.modRevision, kv };
      last = Math.max(last, change.revision);
      for (const subscriber of subscribersOf(subscriptions, change.key)) {
        const changes = bySubscriber.get(subscriber);
        if (changes) changes.push(change);
        else bySubscriber.set(subscriber, [change]);
      }
    }
    for (const [subscriber, changes] of bySubscriber) subscriber.onChanges(changes);
    advance(last);
  };

  const take = (batch: WatchBatch, missed: boolean): void => {
    switch (batch.type) {
      case 'created':
        // Advance `revision` only if the watch starts at the store's current revision. A resumed watch has not yet
        // received the events between its start revision and `batch.revision`.
        if (revision === 0 || missed) advance(batch.revision);
        if (missed) for (const set of subscriptions.values()) for (const subscriber of set) subscriber.onLost();
        announceStanding();
        return;
      case 'events':
        return handOut(batch);
      case 'progress':
        // Progress notifications are ignored because older etcd versions send them ahead of the events. They are not
        // needed, because this watch gets an event for every revision.
        return;
    }
  };

  return {
    get revision() {
      return revision;
    },
    standing,
    subscribe(prefix, subscriber) {
      assert(prefix.endsWith('/'), 'a subscription covers whole path segments');
      const set = subscriptions.get(prefix) ?? new Set();
      subscriptions.set(prefix, set.add(subscriber));
      return () => {
        set.delete(subscriber);
        if (set.size === 0) subscriptions.delete(prefix);
      };
    },
    reached(wanted, signal) {
      if (revision >= wanted) return Promise.resolve(true);
      if (signal.aborted) return Promise.resolve(false);
      return new Promise((resolve) => {
        const finish = (reached: boolean): void => {
          waiters.delete(waiter);
          signal.removeEventListener('abort', abandon);
          resolve(reached);
        };
        const abandon = (): void => finish(false);
        const waiter: Waiter = { revision: wanted, resolve: () => finish(true) };
        waiters.add(waiter);
        signal.addEventListener('abort', abandon, { once: true });
      });
    },
    async run(signal) {
      let missed = false;
      while (!signal.aborted) {
        const startRevision = revision === 0 || missed ? 0 : revision + 1;
        try {
          for await (const batch of client.watch({ ...allKeys, startRevision, signal })) {
            take(batch, missed);
            missed = false;
          }
        } catch (error) {
          if (signal.aborted) return;
          if (!(error instanceof CompactedError)) throw error;
          logger.warn('the store watch fell behind compaction; relisting all caches', { revision });
          missed = true;
        }
      }
    },
  };
}

export function decodeStoreKey({ key }: KeyValue): string {
  return (Buffer.isBuffer(key) ? key : Buffer.from(key)).toString();
}

/**
 * Returns the subscribers whose prefix matches a key. Prefixes end with a slash, so one lookup for each slash in the
 * key is enough.
 */
function subscribersOf(subscriptions: ReadonlyMap<string, ReadonlySet<Subscriber>>, key: string): Subscriber[] {
  const found: Subscriber[] = [];
  for (let slash = key.indexOf('/', 1); slash >= 0; slash = key.indexOf('/', slash + 1)) {
    const set = subscriptions.get(key.slice(0, slash + 1));
    if (set) found.push(...set);
  }
  return found;
}

interface ChangeOptions extends RepeatOptions {
  readonly storeWatch: StoreWatch;
  readonly prefixes: readonly string[];
}

/** Like `repeat`, but a change under one of the key prefixes starts the next round early. */
export async function repeatOnChanges(round: Parameters<typeof repeat>[0], options: ChangeOptions): Promise<void> {
  const { storeWatch, prefixes, wakeup = new Wakeup() } = options;
  const ends = prefixes.map((prefix) => storeWatch.subscribe(prefix, { onChanges: wakeup.wake, onLost: wakeup.wake }));
  try {
    await repeat(round, { ...options, wakeup });
  } finally {
    for (const end of ends) end();
  }
}
