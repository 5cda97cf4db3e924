/**
 * Defines the Raft messages between members. Any message may be lost, delayed, duplicated or reordered, but not
 * altered. The transport carries these objects unchanged, and preserves the sharing of `entries` and `data` arrays
 * between messages.
 */
import type { Entry, EntryId, NodeId, SnapshotMeta } from './entry.ts';

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  /**
   * The sender's term. In a pre-vote request and a granted pre-vote response, it is the term that the candidate would
   * campaign in.
   */
  readonly term: number;
}

/**
 * A leader's request to append `entries` after the entry (prevIndex, prevTerm). Appends of one batch to several
 * followers share the `entries` array.
 */
export interface AppendMessage extends Envelope {
  readonly type: 'append';
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
}

/** Response to an append or a snapshot. */
export interface AppendResponse extends Envelope {
  readonly type: 'appendResponse';
  /**
   * If accepted, the index up to which the follower's log durably matches the leader's. If rejected, the `prevIndex` of
   * the rejected append.
   */
  readonly index: number;
  readonly rejected: boolean;
  /** In a rejection, the highest index at which the follower's log may still match the leader's. */
  readonly hintIndex: number;
  /** In a rejection, the term of the follower's entry at `hintIndex`. */
  readonly hintTerm: number;
}

/**
 * A leader's heartbeat to a follower. `round` is the newest ReadIndex round that was opened before the heartbeat was
 * sent.
 */
export interface HeartbeatMessage extends Envelope {
  readonly type: 'heartbeat';
  /** The leader's commit index, capped at the receiver's match index. */
  readonly commit: number;
  readonly round: number;
}

export interface HeartbeatResponse extends Envelope {
  readonly type: 'heartbeatResponse';
  readonly round: number;
}

export interface VoteMessage extends Envelope {
  readonly type: 'vote' | 'preVote';
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The leader requested this election, so its followers need not wait for their election timeout. */
  readonly transfer: boolean;
  /** The last entry that the sender knows to be committed, if any. The transport must not drop this field. */
  readonly committed?: EntryId;
}

export interface VoteResponse extends Envelope {
  readonly type: 'voteResponse' | 'preVoteResponse';
  readonly granted: boolean;
  /** The last entry that the sender knows to be committed, if any. The transport must not drop this field. */
  readonly committed?: EntryId;
}

/**
 * A leader's message to a follower whose next entry is compacted. The driver streams the state separately, and passes
 * the message to the receiver's `step` once the data has arrived. `snapshot` describes the oldest usable state; the
 * driver may send a newer one instead (`Raft.snapshotMeta`).
 */
export interface SnapshotMessage extends Envelope {
  readonly type: 'snapshot';
  readonly snapshot: SnapshotMeta;
}

/** Tells the target of a leadership transfer to campaign immediately. */
interface TimeoutNowMessage extends Envelope {
  readonly type: 'timeoutNow';
}

/** A ReadIndex request that a follower forwards to the leader. */
export interface ReadIndexMessage extends Envelope {
  readonly type: 'readIndex';
  readonly context: string;
}

/**
 * The leader's response to a forwarded read: the follower may serve the reads of `context` once it has applied `index`.
 */
interface ReadIndexResponse extends Envelope {
  readonly type: 'readIndexResponse';
  readonly context: string;
  readonly index: number;
}

/**
 * Proposals that a follower forwards to the leader, in one message that is never resent. A leader appends them each
 * time the message arrives, so the driver must detect duplicates and call `step` only once per message.
 */
export interface ProposeMessage extends Envelope {
  readonly type: 'propose';
  readonly data: readonly Uint8Array[];
}

export type Message =
  | AppendMessage
  | AppendResponse
  | HeartbeatMessage
  | HeartbeatResponse
  | VoteMessage
  | VoteResponse
  | SnapshotMessage
  | TimeoutNowMessage
  | ReadIndexMessage
  | ReadIndexResponse
  | ProposeMessage;
