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
  /** Resolves when the member was closed or killed; rejects when a failure stopped it. A restart replaces this promise. */
  readonly stopped: Promise<void>;
  /** Shuts this member down cleanly: a leader hands over first. The others continue. */
  close(): Promise<void>;
  /** Stops this member as a crash would: its connections break, and the others must notice that and elect a leader. */
  kill(): Promise<void>;
  /**
   * Starts a member that was killed or closed, with its data and its ports. Resolves when it serves again, which needs a
   * quorum. Rejects with the code `MEMBER_RUNNING`, `BRAIN_CLOSED`, or `LISTEN_FAILED` if another program has taken a port.
   */
  restart(): Promise<void>;
}

export interface Brain {
  readonly members: readonly BrainMember[];
  /** The members' addresses in the form that `etcdctl --endpoints` and every etcd client take: `127.0.0.1:PORT`. */
  readonly endpoints: readonly string[];
  /** Waits until a running member leads, and returns it. Rejects with the code `NO_LEADER` after a minute, or when the brain is closed. */
  leader(): Promise<BrainMember>;
  /** Shuts all members down cleanly. Idempotent; no port, timer, file handle or thread is left. */
  close(): Promise<void>;
  /** The same, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
