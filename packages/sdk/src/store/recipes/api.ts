/** The public types of semaphores, work queues and shards. docs/guides/store-recipes.md shows them in use. */
import type { Cancelable, Keys, Lock, SessionOptions, Transaction } from '../api.ts';

export interface Semaphore {
  /** Waits for a permit, in order of arrival and through outages. A permit fences its writes as a lock does. */
  acquire(options?: SessionOptions): Promise<Lock>;
  /**
   * Holds a permit while `work` runs.
   * @throws StoreError `ETCD_LOCK_LOST` if the permit ended before `work` returned
   */
  withPermit<R>(work: (permit: Lock) => R | Promise<R>, options?: SessionOptions): Promise<R>;
}

/** A queue of JSON values, each of which is completed once or set aside. */
export interface WorkQueue<T> {
  /** Returns the item's ID. */
  add(value: T, options?: Cancelable): Promise<string>;
  /** Adds the item if the transaction commits, and returns its ID. */
  addIn(transaction: Transaction<unknown>, value: T): string;
  /**
   * Claims items and runs `handle` for each, through outages. If it returns, the item is complete. If it throws or this
   * process dies, the item is tried again. Resolves when the signal is aborted or the client is closed, and the running
   * jobs have ended.
   */
  work(handle: (job: Job<T>) => unknown, options?: WorkOptions): Promise<void>;
  /** Returns the numbers of one revision. An item that waits for its next attempt counts as claimed. */
  counts(
    options?: Cancelable,
  ): Promise<{ readonly waiting: number; readonly claimed: number; readonly failed: number }>;
  /** Yields the items that were set aside, oldest first. */
  failed(options?: Cancelable): AsyncIterable<FailedItem>;
  /** Puts an item that was set aside back, with all of its attempts. Returns false if there is no such item. */
  retry(id: string, options?: Cancelable): Promise<boolean>;
  /** Deletes an item that was set aside. Returns false if there is no such item. */
  discard(id: string, options?: Cancelable): Promise<boolean>;
}

export interface WorkOptions {
  /** The number of jobs that run at once. Default: 1. */
  readonly concurrency?: number;
  /** An item is set aside after this many attempts have failed or lost their worker. Default: 5. */
  readonly maxAttempts?: number;
  /** The delay after the first failure. It doubles with each further one, up to a minute. Default: 1,000. */
  readonly retryDelayMs?: number;
  /** The whole seconds after which the items of a worker that has vanished return. Default: 15. */
  readonly ttlSeconds?: number;
  /** Stops claiming. The running jobs can finish. */
  readonly signal?: AbortSignal;
}

/** A claimed item. Writes through it are fenced: they fail with `ETCD_LOCK_LOST` once the claim has ended. */
export interface Job<T> extends Keys<string> {
  readonly id: string;
  readonly value: T;
  /** Starts at 1. */
  readonly attempt: number;
  /** A fencing token for other systems, greater than that of each earlier attempt. */
  readonly token: number;
  /** Aborted when the claim is lost or the job has ended. */
  readonly signal: AbortSignal;
  /**
   * Runs `writes` as a {@link Keys.transact} that also removes the item, so these writes are applied exactly once. It
   * tries through outages, and can be called once. If it rejects, the attempt has failed.
   */
  complete(writes?: (transaction: Transaction<string>) => unknown): Promise<void>;
}

export interface FailedItem {
  readonly id: string;
  /** The value without validation, because that may be what failed. */
  readonly value: unknown;
  readonly attempts: number;
  /** The message of the last error. */
  readonly error: string;
}

export interface ShardOptions {
  /** The number of shards, at most 1,024. All live members must pass the same. */
  readonly count: number;
  /** The whole seconds after which the shards of a member that has vanished move. Default: 15. */
  readonly ttlSeconds?: number;
  /** Hands this member's shards over, and leaves. */
  readonly signal?: AbortSignal;
}

/** The lock of a shard. Its signal is also aborted when the shard is to move, which waits until its work has ended. */
export interface Shard extends Lock {
  /** From 0 to `count - 1`. */
  readonly index: number;
}
