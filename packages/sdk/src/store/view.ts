/** Implements `Keys.view`. Each update is applied synchronously, so a reader never sees part of a transaction. */
import type { Cancelable, Skipping, StoreError, View } from './api.ts';
import { onAbort, throwIfStopped } from './connection.ts';
import { checkOptions, isStoreError, storeError } from './errors.ts';
import { type Update, follow } from './follow.ts';
import { type Keyspace, absoluteKey, relativeKey, toEntry } from './keyspace.ts';

export async function openView<T>(
  space: Keyspace<T>,
  prefix: string,
  options: Skipping & Cancelable,
): Promise<View<T>> {
  checkOptions(options, ['onInvalid', 'signal']);
  const { signal, onInvalid } = options;
  const stop = new AbortController();
  const { connectivity } = space.connection;
  const updates = follow(space.connection, { prefix: absoluteKey(space, prefix), signal: stop.signal, onInterrupted });
  const values = new Map<string, T>();
  const invalid = new Map<string, StoreError>();
  let revision = 0;
  let isFollowing = false;
  let ending: { readonly error: unknown } | undefined;
  let wake = (): void => undefined;
  const expectUpdate = (): Promise<void> => new Promise((resolve) => (wake = resolve));
  /** Resolves with the next update, or when the view has ended. */
  let updated = expectUpdate();

  function apply(update: Update): void {
    // All values are parsed first, so that a failure leaves no part of the update behind.
    const changes = parseEvents(space, update, onInvalid);
    if (update.isSnapshot) for (const map of [values, invalid]) map.clear();
    for (const { key, entry, error } of changes) {
      for (const map of [values, invalid]) map.delete(key);
      if (entry) values.set(key, entry.value);
      if (error) invalid.set(key, error);
    }
    revision = update.revision;
    isFollowing = true;
    announce();
  }

  function announce(): void {
    wake();
    updated = expectUpdate();
  }

  /** Reports that the view has become stale, or fresh again. Its end is reported by `run`. */
  function announceStaleness(): void {
    if (isFollowing && !stop.signal.aborted && connectivity.state !== 'closed') announce();
  }

  function onInterrupted(): void {
    announceStaleness();
    isFollowing = false;
  }

  async function run(): Promise<void> {
    const stopListening = onAbort(signal, () => stop.abort());
    const stopReporting = connectivity.onChange(announceStaleness);
    try {
      for await (const update of updates) apply(update);
      ending = { error: storeError('ETCD_CLOSED', 'the view is closed') };
    } catch (error) {
      ending = { error };
    }
    stopListening();
    stopReporting();
    wake();
  }

  function current(): ReadonlyMap<string, T> {
    if (ending) throw ending.error;
    return values;
  }

  const running = run();
  await updated;
  throwIfStopped(space.connection, signal);
  if (ending) throw ending.error;
  const close = (): Promise<void> => {
    stop.abort();
    return running;
  };
  return {
    get current() {
      return current();
    },
    invalid,
    get isStale() {
      return !isFollowing || connectivity.state !== 'connected';
    },
    get revision() {
      return revision;
    },
    async *[Symbol.asyncIterator]() {
      while (!isStoreError(ending?.error, 'ETCD_CLOSED')) {
        const next = updated;
        yield current();
        await next;
      }
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

function parseEvents<T>(space: Keyspace<T>, update: Update, onInvalid: Skipping['onInvalid']) {
  return update.events.map(({ type, kv }) => {
    const errors: StoreError[] = [];
    const skip = (error: StoreError, key: string): void => {
      if (!onInvalid) throw error;
      onInvalid(error, key);
      errors.push(error);
    };
    const entry = type === 'put' && toEntry(space, kv, { onInvalid: skip });
    return { key: relativeKey(space, kv), entry, error: errors[0] };
  });
}
