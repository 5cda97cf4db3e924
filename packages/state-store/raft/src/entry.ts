/**
 * Defines Raft's basic types: log entries, the hard state that a member persists across restarts, configurations and
 * snapshot metadata. Terms and indexes are safe integers, the first entry has index 1, and 0 means "none". Member ids
 * are 64-bit, as in etcd.
 */

/** A member's id. `noNode` (0n) means no member. */
export type NodeId = bigint;

/** The id that means "no member", used when no vote was cast or no leader is known. */
export const noNode: NodeId = 0n;

/** One log record. A normal entry without data is the no-op that a new leader appends. */
export interface Entry {
  readonly term: number;
  readonly index: number;
  /**
   * The kind of entry. The data of a `confChange` comes from `encodeConfChange`, and Raft decodes it when the driver
   * applies the entry.
   */
  readonly type: 'normal' | 'confChange';
  readonly data: Uint8Array;
}

/** The position and term of an entry; together they identify it (log matching property). */
export interface EntryId {
  readonly term: number;
  readonly index: number;
}

/** The state that must be durable before messages that depend on it are sent. `vote` is `noNode` when none was cast in `term`. */
export interface HardState {
  readonly term: number;
  readonly vote: NodeId;
  /** The commit index. It is only a hint that saves work after a restart, so losing its latest value is harmless. */
  readonly commit: number;
}

/**
 * The voters and learners of a cluster; etcd's ConfState. In a joint configuration `votersOutgoing` holds the voters
 * from before the change, and a quorum needs a majority of each half. No list has duplicates.
 */
export interface Config {
  readonly voters: readonly NodeId[];
  /** The voters from before the change in a joint configuration. Empty otherwise. */
  readonly votersOutgoing: readonly NodeId[];
  /** Learners receive the log but do not vote. */
  readonly learners: readonly NodeId[];
  /** Outgoing voters that become learners when the joint configuration is left. Omitted if there are none. */
  readonly learnersNext?: readonly NodeId[];
  /** If set, the leader leaves the joint configuration automatically once it is applied. Otherwise omitted. */
  readonly autoLeave?: boolean;
}

/** A snapshot's metadata: its last entry and the configuration at that entry. The data is sent out of band. */
export interface SnapshotMeta {
  readonly index: number;
  readonly term: number;
  readonly config: Config;
}

/** Returns an entry's size in bytes for the purpose of size limits: its data plus an estimate for its header. */
export function entryBytes(entry: Entry): number {
  return entry.data.length + 16;
}
