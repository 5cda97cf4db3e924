/**
 * Implements `Keys.update`. One client's updates of a key would only conflict with each other, so they wait in a queue.
 * Each commit applies as many of them as have gathered, in order, and writes the last value.
 */
import type { Cancelable } from './api.ts';
import type { Attempt } from './attempt.ts';
import { type Connection, onAbort, perConnection, throwIfStopped } from './connection.ts';
import { isStoreError, storeError } from './errors.ts';
import { type Keyspace, absoluteKey } from './keyspace.ts';
import { attemptUntilCommitted } from './transaction.ts';

interface Update {
  /** Runs the caller's function. The result reports to the caller, and is called once the attempt has committed. */
  apply(attempt: Attempt): Promise<() => void>;
  fail(error: unknown): void;
  /** True while its write is part of an attempt that may commit. */
  isWritten: boolean;
}

/** An attempt takes no further updates after this time, because a longer one would seldom commit without a conflict. */
const gatherMs = 50;

const queuesOf = perConnection(() => new Map<string, Set<Update>>());

export async function update<T>(
  space: Keyspace<T>,
  { key, ...options }: Cancelable & { readonly key: string },
  change: (value: T | undefined) => T | Promise<T>,
): Promise<T> {
  const { connection, fences } = space;
  const absolute = absoluteKey(space, key);
  throwIfStopped(connection, options.signal);
  // Updates under different locks must not share a commit, which fails if any of its locks is lost.
  const name = JSON.stringify([absolute, ...fences.map((fence) => [fence.key, fence.createRevision])]);
  const queues = queuesOf(connection);
  const isIdle = !queues.has(name);
  const queue = queues.get(name) ?? new Set();
  queues.set(name, queue);

  let settle!: { resolve(value: T): void; reject(error: unknown): void };
  const result = new Promise<T>((resolve, reject) => (settle = { resolve, reject }));
  const own: Update = {
    isWritten: false,
    async apply(attempt) {
      const limit = connection.clock.every(connection.timeoutMs, giveWay, { unref: true });
      try {
        const transaction = attempt.in(space);
        // `result` settles first only if the update was canceled, and a function that hangs must not block the queue then.
        const value = await Promise.race([result, change(await transaction.get(key))]);
        if (queue.has(own)) transaction.put(key, value);
        own.isWritten = true;
        return () => settle.resolve(value);
      } catch (error) {
        return () => settle.reject(error);
      } finally {
        limit.cancel();
      }
    },
    fail(error) {
      queue.delete(own);
      settle.reject(error);
    },
  };
  function giveWay(): void {
    if (queue.size > 1)
      own.fail(storeError('ETCD_TIMEOUT', `an update of "${absolute}" kept others waiting for too long`));
  }
  queue.add(own);
  const stopListening = onAbort(options.signal, () => {
    const code = own.isWritten ? 'ETCD_UNKNOWN_OUTCOME' : 'ETCD_CANCELLED';
    own.fail(storeError(code, 'the update was canceled', options.signal?.reason));
  });
  if (isIdle) void drain(connection, { key: absolute, queue, onEmpty: () => queues.delete(name) });
  return await result.finally(stopListening);
}

async function drain(
  connection: Connection,
  { key, queue, onEmpty }: { readonly key: string; readonly queue: Set<Update>; readonly onEmpty: () => void },
): Promise<void> {
  const reports = new Map<Update, () => void>();
  /** The number of updates that must still commit one by one, to find the one whose value is too large. */
  let singles = 0;

  async function gather(attempt: Attempt): Promise<void> {
    for (const one of reports.keys()) one.isWritten = false;
    reports.clear();
    await attempt.read(key);
    const untilMs = connection.clock.monotonicMs() + gatherMs;
    for (const one of queue) {
      reports.set(one, await one.apply(attempt));
      if (singles > 0 || connection.clock.monotonicMs() > untilMs) return;
    }
  }

  for (; queue.size > 0; singles--) {
    const waiting = [...queue];
    try {
      await attemptUntilCommitted(connection, undefined, gather);
      for (const [one, report] of reports) if (queue.delete(one)) report();
    } catch (error) {
      const written = [...reports.keys()].filter((one) => one.isWritten);
      if (written.length > 1 && isStoreError(error, 'ETCD_REQUEST_TOO_LARGE')) singles = written.length + 1;
      else for (const one of written.length > 0 ? written : waiting) one.fail(error);
    }
    for (const one of reports.keys()) one.isWritten = false;
  }
  onEmpty();
}
