/**
 * The options of an embedded brain, and the object that its caller gets. These types name no other package, so that
 * they are complete in the published package.
 */

/** A value of one of etcd's flags. */
export type FlagValue = string | number | boolean | readonly string[];

export interface StartBrainOptions {
  /** How many members, all of them in this process. Default: 1. */
  readonly members?: number;
  /**
   * The directory for the members' data, with a folder for each; the next start finds everything there. Default: in memory. Then
   * a write is acknowledged without any disk, and `close` leaves nothing.
   */
  readonly dataDir?: string;
  /**
   * etcd's flags for every member, by name and without dashes: `{ 'quota-backend-bytes': 1e8 }`. Name, directory, URLs and
   * the cluster are not among them: they are chosen here.
   */
  readonly flags?: Readonly<Record<string, FlagValue>>;
}

/** One member that runs in this process. */
export interface BrainMember {
  readonly name: string;
  /** Its client URL: on 127.0.0.1, at a port that the system chose. */
  readonly clientUrl: string;
  /** Whether this member believes that it is the leader. */
  readonly leads: boolean;
  /** Resolves when the member was closed; rejects when a failure stopped it. */
  readonly stopped: Promise<void>;
  /** Shuts this member down cleanly; the others continue. It cannot be started again. */
  close(): Promise<void>;
}

export interface Brain {
  readonly members: readonly BrainMember[];
  /** The members' addresses in the form that `etcdctl --endpoints` and every etcd client take: `127.0.0.1:PORT`. */
  readonly endpoints: readonly string[];
  /** Shuts all members down cleanly. Idempotent; no port, timer, file handle or thread is left. */
  close(): Promise<void>;
  /** The same, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
