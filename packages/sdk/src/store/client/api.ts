/** The public types of `connect`. docs/guides/store-client.md shows them in use. */
import type { Cluster, Kv, Lease, Maintenance, Watch, WatchOptions } from '@flotilla/store-client';
import type { Cancelable, ConnectionState, Keys, Leader, Leadership, Lock, Session, SessionOptions } from '../api.ts';
import type { Semaphore, Shard, ShardOptions, WorkQueue } from '../recipes/api.ts';

export interface ConnectOptions {
  /**
   * The members, each as `host:port`, `http://host:port` or `https://host:port`. Default: the endpoints and the
   * certificates in the variables that `flotilla endpoints` prints.
   */
  readonly endpoints?: readonly string[];
  /** A function is called for each new connection, so it can return certificates that were renewed. */
  readonly tls?: StoreTls | (() => StoreTls);
  readonly login?: { readonly user: string; readonly password: string };
  /** The time limit of each request, including its retries. Default: 10 s. */
  readonly timeoutMs?: number;
  /** Receives failovers, outages and failed jobs. `console` fits. Default: nothing is logged. */
  readonly logger?: Readonly<Record<'info' | 'warn', (message: string, fields: object) => void>>;
}

/** Certificates and the key in PEM format, not their paths. */
export interface StoreTls {
  readonly ca: string | Uint8Array;
  readonly cert?: string | Uint8Array;
  readonly key?: string | Uint8Array;
  /** The name to expect in the members' certificates. Default: the endpoint's host. */
  readonly serverName?: string;
}

export interface StoreClient extends Keys<string> {
  session(options?: SessionOptions): Promise<Session>;
  /**
   * Waits for the lock, in order of arrival and through outages. It is not reentrant. Its keys are under `name/`.
   * @throws StoreError `ETCD_CANCELLED` if the signal is aborted first
   */
  lock(name: string, options?: SessionOptions): Promise<Lock>;
  /** Returns undefined instead of waiting if the lock is held. */
  tryLock(name: string, options?: SessionOptions): Promise<Lock | undefined>;
  /**
   * Holds the lock while `work` runs.
   * @throws StoreError `ETCD_LOCK_LOST` if the lock ended before `work` returned. Its earlier writes remain.
   */
  withLock<R>(name: string, work: (lock: Lock) => R | Promise<R>, options?: SessionOptions): Promise<R>;
  /** Waits until this candidate leads. An election is a {@link StoreClient.lock} whose holder publishes `value`. */
  campaign(name: string, value: string, options?: SessionOptions): Promise<Leadership>;
  /**
   * Campaigns, runs `work` and resigns. If the leadership is lost, or `work` fails because of an outage or an unknown
   * outcome, it waits for `work` to end, resigns and starts over. Any other error of `work` is rethrown.
   * @throws StoreError `ETCD_CANCELLED` if the signal is aborted. That ends the term, and `lead` waits for `work`.
   */
  lead<R>(
    name: string,
    value: string,
    work: (leadership: Leadership) => R | Promise<R>,
    options?: SessionOptions,
  ): Promise<R>;
  /** Returns the leader of an election or the holder of a lock, or undefined if there is none. */
  leader(name: string, options?: Cancelable): Promise<Leader | undefined>;
  /** Yields {@link StoreClient.leader} at once and when it changes, until the signal is aborted or the client closed. */
  observe(name: string, options?: Cancelable): AsyncIterable<Leader | undefined>;
  /** At most `permits` callers hold a permit at once. Its keys are under `name/`. */
  semaphore(name: string, permits: number): Semaphore;
  /**
   * Returns the work queue whose keys are under `name/`.
   * @param parse validates each value before its job runs. An error fails that attempt.
   */
  queue<T = unknown>(name: string, parse?: (value: unknown) => T): WorkQueue<T>;
  /**
   * Joins the members that share the shards of `name`, and runs `work` for each shard that this one gets, as
   * {@link StoreClient.lead} does. Resolves when the signal is aborted or the client is closed, and all work has ended.
   */
  shards(name: string, options: ShardOptions, work: (shard: Shard) => unknown): Promise<void>;
  readonly state: ConnectionState;
  /** Returns a function that removes the listener. */
  onStateChange(listener: (state: ConnectionState) => void): () => void;
  /** etcd's own calls, with this client's failover and login. */
  readonly etcd: {
    readonly kv: Kv;
    readonly lease: Lease;
    readonly cluster: Cluster;
    readonly maintenance: Maintenance;
    watch(options: WatchOptions): Watch;
  };
  /** Releases all sessions and locks, ends all watches and views, and disconnects. Idempotent. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}
