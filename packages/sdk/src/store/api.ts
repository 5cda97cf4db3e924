/** The public types of keys, locks and errors. docs/guides/store-client.md shows them in use. */

/** `disconnected` means that no member with a leader answered the last check, which runs every second. */
export type ConnectionState = 'connected' | 'disconnected' | 'closed';

export interface Cancelable {
  readonly signal?: AbortSignal;
}

/** Without either, a key is permanent. */
export interface Lifetime {
  /** Deletes the key when this session or lock ends. */
  readonly session?: Session;
  /** Deletes the key after at least this many whole seconds. */
  readonly ttlSeconds?: number;
}

export interface PutOptions extends Lifetime, Cancelable {}

export interface Skipping {
  /** Receives each value that can't be parsed, which is then skipped. Default: it throws `ETCD_INVALID_VALUE`. */
  readonly onInvalid?: (error: StoreError, key: string) => void;
}

export interface KeyBounds {
  /** Only the keys that start with this. */
  readonly prefix?: string;
  /** Only the keys from this one on. */
  readonly from?: string;
  /** Only the keys before this one. */
  readonly before?: string;
}

export interface KeyListOptions extends KeyBounds, Skipping, Cancelable {
  /** The number of keys that one request fetches. Default: 500. */
  readonly pageSize?: number;
}

export interface TransactionListOptions extends KeyBounds {
  /** Only this many keys, the first ones. */
  readonly limit?: number;
}

export interface KeyWatchOptions extends Skipping, Cancelable {
  /** The first revision to deliver. Default: the next one. */
  readonly fromRevision?: number;
}

export interface Entry<T> {
  readonly key: string;
  readonly value: T;
  /** The store's revision at the key's last change. */
  readonly revision: number;
}

export type Change<T> =
  | ({ readonly type: 'put' } & Entry<T>)
  | { readonly type: 'delete'; readonly key: string; readonly value: undefined; readonly revision: number };

/**
 * The keys under a prefix, with values of type `T`. Keys in arguments and results are relative to that prefix. Reads are
 * linearizable. A write that fails with `ETCD_UNKNOWN_OUTCOME` may have been applied, or may still be. After any other
 * {@link StoreError}, it has changed nothing.
 */
export interface Keys<T> {
  /** Returns undefined if the key does not exist. */
  get(key: string, options?: Cancelable): Promise<T | undefined>;
  /** Returns the revision of the write. */
  put(key: string, value: T, options?: PutOptions): Promise<number>;
  /** Returns true if the key existed. */
  delete(key: string, options?: Cancelable): Promise<boolean>;
  /** Returns the number of deleted keys. It refuses to delete the whole store. */
  deletePrefix(prefix: string, options?: Cancelable): Promise<number>;
  /**
   * Yields the entries of one revision in the byte order of their keys, and fetches them page by page.
   * @throws StoreError `ETCD_COMPACTED` if that revision is compacted before the last page
   */
  list(options?: KeyListOptions): AsyncIterable<Entry<T>>;
  count(options?: KeyBounds & Cancelable): Promise<number>;
  /**
   * Replaces a value atomically, and returns the new one. It is a {@link Keys.transact} on one key, except that this
   * client's updates of a key run in order and can share a commit. A watch then sees only the last of their values.
   */
  update(key: string, change: (value: T | undefined) => T | Promise<T>, options?: Cancelable): Promise<T>;
  /**
   * Runs `work` on a snapshot, and commits its writes atomically. If a key that it has read has changed, `work` runs
   * again, so it must have no other effects. If it throws, nothing is written.
   * @throws StoreError `ETCD_CONFLICT` if the conflicts last for the client's `timeoutMs`
   */
  transact<R>(work: (transaction: Transaction<T>) => R | Promise<R>, options?: Cancelable): Promise<R>;
  /**
   * Puts a key that lasts as long as this process, and puts it again after an outage or a deletion. Aborting the signal
   * closes the registration.
   */
  register(key: string, value: T, options?: SessionOptions): Promise<Registration>;
  /** Resolves when the watch is established, so that it will deliver every later change under `prefix`. */
  watch(prefix?: string, options?: KeyWatchOptions): Promise<KeyWatch<T>>;
  /** Resolves when the view has loaded the keys under `prefix`. Aborting the signal closes the view. */
  view(prefix?: string, options?: Skipping & Cancelable): Promise<View<T>>;
  /** Returns the keys under `prefix`, with UTF-8 strings as values. */
  text(prefix?: string): Keys<string>;
  /** Returns the keys under `prefix`, with bytes as values. */
  bytes(prefix?: string): Keys<Uint8Array>;
  /**
   * Returns the keys under `prefix`, with JSON values.
   * @param parse validates each value that is read, and throws if it is invalid. Default: values are trusted.
   */
  json<V = unknown>(prefix?: string, parse?: (value: unknown) => V): Keys<V>;
}

/** One attempt of {@link Keys.transact}. It reads its own writes, which are sent when the attempt returns. */
export interface Transaction<T> {
  get(key: string): Promise<T | undefined>;
  /** Each key counts as a read, and so does the range: a key that is added to it is also a conflict. */
  list(options?: TransactionListOptions): Promise<{ readonly key: string; readonly value: T }[]>;
  /** Reads as {@link Transaction.list} does, without parsing the values. */
  count(options?: TransactionListOptions): Promise<number>;
  /** Without `options`, a key that the transaction has read keeps its session or its time of expiry. */
  put(key: string, value: T, options?: Lifetime): void;
  delete(key: string): void;
  /** Returns the same transaction for other keys of the client. If those are fenced, the whole transaction is. */
  in<V>(keys: Keys<V>): Transaction<V>;
}

/**
 * Every change, once and in order, across failovers. The iteration ends when the watch or the client is closed or the
 * signal is aborted. It throws `ETCD_COMPACTED` if it has fallen behind a compaction.
 */
export interface KeyWatch<T> extends AsyncIterable<Change<T>> {
  /** Leaving the loop also closes the watch. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * A local copy of a prefix that follows the store. Iterating yields `current` at once, and again after it has changed.
 * A slow loop skips intermediate states.
 */
export interface View<T> extends AsyncIterable<ReadonlyMap<string, T>> {
  /**
   * The values as of `revision`, in a map that is updated in place. During an outage it keeps the last known state.
   * @throws StoreError if the view is closed, or has failed for good, such as with `ETCD_PERMISSION_DENIED`
   */
  readonly current: ReadonlyMap<string, T>;
  /** The keys that are missing from `current` because `onInvalid` has skipped their values. */
  readonly invalid: ReadonlyMap<string, StoreError>;
  readonly revision: number;
  /** True while the view is cut off from the store. The iteration also yields when this changes. */
  readonly isStale: boolean;
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface Registration {
  /** Deletes the key. It is idempotent and never rejects. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface SessionOptions {
  /** The whole seconds for which the store keeps the session or lock of a client that has vanished. Default: 15. */
  readonly ttlSeconds?: number;
  /** Cancels the wait. Unless a method says otherwise, it has no effect once the session or lock is granted. */
  readonly signal?: AbortSignal;
}

/** A lease that the client keeps alive. A session that has ended never comes back. */
export interface Session {
  /** The lease's ID in hexadecimal, as `etcdctl` shows it. */
  readonly leaseId: string;
  /**
   * Aborted with a {@link StoreError} on release or loss. Without contact to the store, that happens by this process's
   * clock, a tenth of the TTL before the lease can expire.
   */
  readonly signal: AbortSignal;
  /** Revokes the lease. It is idempotent and never rejects: a lease that can't be revoked expires. */
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * A lock that is held. Every write through it, and through the keys derived from it, is fenced: the store applies the
 * write only while the lock is held. Otherwise it fails with `ETCD_LOCK_LOST`.
 */
export interface Lock extends Session, Keys<string> {
  /** A fencing token for other systems, greater than that of each earlier holder. */
  readonly token: number;
}

export interface Leadership extends Lock {
  /** Changes the value that observers see, without a new election. */
  proclaim(value: string, options?: Cancelable): Promise<void>;
}

export interface Leader {
  readonly value: string;
  /** The leader's {@link Lock.token}. */
  readonly token: number;
}

/** The codes that a program may want to handle. docs/guides/store-client.md explains them. */
export type StoreErrorCode =
  | 'ETCD_UNKNOWN_OUTCOME'
  | 'ETCD_UNAVAILABLE'
  | 'ETCD_TIMEOUT'
  | 'ETCD_NO_LEADER'
  | 'ETCD_TOO_MANY_REQUESTS'
  | 'ETCD_LOCK_LOST'
  | 'ETCD_SESSION_LOST'
  | 'ETCD_CONFLICT'
  | 'ETCD_COMPACTED'
  | 'ETCD_INVALID_VALUE'
  | 'ETCD_INVALID_ARGUMENT'
  | 'ETCD_ENDPOINTS'
  | 'ETCD_UNAUTHENTICATED'
  | 'ETCD_PERMISSION_DENIED'
  | 'ETCD_NO_SPACE'
  | 'ETCD_REQUEST_TOO_LARGE'
  | 'ETCD_CANCELLED'
  | 'ETCD_CLOSED';

export interface StoreError extends Error {
  /** A {@link StoreErrorCode}, or a rarer code that also starts with `ETCD_`. */
  readonly code: string;
}
