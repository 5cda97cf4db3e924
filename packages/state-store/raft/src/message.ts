/**
 * The messages between members. Every message may be lost, delayed, repeated or overtaken; none may be altered.
 * The transport carries these objects as they are, and keeps `entries` and `data` arrays shared between messages.
 */
import type { Entry, EntryId, NodeId, SnapshotMeta } from './entry.ts';

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The sender's term; in a pre-vote and in its grant, the term that the sender would campaign in. */
  readonly term: number;
}

/** Leader to follower: `entries` follow (prevIndex, prevTerm). Messages of one batch to several followers share the array. */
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
  /** Accepted: the log equals the leader's up to here, durably. Rejected: the `prevIndex` of the append. */
  readonly index: number;
  readonly rejected: boolean;
  /** Rejected: the logs cannot agree above this index … */
  readonly hintIndex: number;
  /** … where the follower holds this term. */
  readonly hintTerm: number;
}

/** Leader to all. `round` is the newest ReadIndex round opened before this heartbeat was sent. */
export interface HeartbeatMessage extends Envelope {
  readonly type: 'heartbeat';
  /** Never above what the receiver is known to hold. */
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
 * Leader to a follower whose next entry is compacted. The driver streams the state separately, and passes the message
 * to the receiver's `step` once the data has arrived. `snapshot` is the oldest usable state; the driver may send a
 * newer one in its place (`Raft.snapshotMeta`).
 */
export interface SnapshotMessage extends Envelope {
  readonly type: 'snapshot';
  readonly snapshot: SnapshotMeta;
}

/** Leader to the transferee: campaign immediately. */
export interface TimeoutNowMessage extends Envelope {
  readonly type: 'timeoutNow';
}

/** Follower to leader: a forwarded read. */
export interface ReadIndexMessage extends Envelope {
  readonly type: 'readIndex';
  readonly context: string;
}

/** Leader to follower: the follower may serve the reads of `context` once it has applied `index`. */
export interface ReadIndexResponse extends Envelope {
  readonly type: 'readIndexResponse';
  readonly context: string;
  readonly index: number;
}

/**
 * Follower to leader: forwarded proposals, in one message that is never sent again. A leader appends them as often as
 * they arrive: the driver must detect duplicates and call `step` only once for each message.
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
