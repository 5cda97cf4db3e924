/**
 * Declares the options of an embedded store and the object that `startStore` returns. These types import nothing from
 * other packages, so that they are self-contained in the published package.
 */

/** A value of one of etcd's flags. */
export type FlagValue = string | number | boolean | readonly string[];

export interface StartStoreOptions {
  /** Number of members to start, all in this process. Default: 1. */
  readonly members?: number;
  /**
   * The directory for the members' data, with one subdirectory per member. A later start with the same directory
   * recovers the data. Default: data is kept in memory, so writes are acknowledged without touching a disk and are lost
   * on `close`.
   */
  readonly dataDir?: string;
  /**
   * etcd flags for all members, by name and without the leading dashes: `{ 'quota-backend-bytes': 1e8 }`. The flags for
   * the member name, data directory, URLs and initial cluster are not allowed, because `startStore` sets them.
   */
  readonly flags?: Readonly<Record<string, FlagValue>>;
}

/** One member that runs in this process. */
export interface StoreMember {
  readonly name: string;
  /** The member's client URL: 127.0.0.1, with a port chosen by the operating system. */
  readonly clientUrl: string;
  /** Whether this member believes that it is the leader. */
  readonly leads: boolean;
  /** Resolves when the member was closed or killed; rejects when a failure stopped it. A restart replaces this promise. */
  readonly stopped: Promise<void>;
  /**
   * Shuts this member down cleanly. If it is the leader, it transfers leadership first. The other members keep running.
   */
  close(): Promise<void>;
  /**
   * Stops this member as a crash would: its connections break, and if it was the leader, the other members must detect
   * that and elect a new one.
   */
  kill(): Promise<void>;
  /**
   * Restarts a member that was killed or closed, with the same data and ports. Resolves when the member serves clients
   * again, which needs a quorum. Rejects with the code `MEMBER_RUNNING` if the member is running, `STORE_CLOSED` if the
   * whole store was closed, or `LISTEN_FAILED` if another program has taken a port.
   */
  restart(): Promise<void>;
}

export interface Store {
  readonly members: readonly StoreMember[];
  /** The members' addresses in the form that `etcdctl --endpoints` and every etcd client take: `127.0.0.1:PORT`. */
  readonly endpoints: readonly string[];
  /**
   * Waits until a running member is the leader, and returns that member. During a partition, only the side with a
   * majority counts. Rejects with the code `NO_LEADER` after a minute, or when the store is closed.
   */
  leader(): Promise<StoreMember>;
  /**
   * Cuts the given members off from the others, until `heal` or the next `partition`. Clients still reach every member.
   * Throws with the code `INVALID_OPTIONS` unless the list has some, but not all, of this store's members.
   */
  partition(members: readonly StoreMember[]): void;
  /** Ends the partition, if there is one. */
  heal(): void;
  /** Shuts all members down cleanly. Idempotent; no port, timer, file handle or thread is left. */
  close(): Promise<void>;
  /** Same as `close`, for use with `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
