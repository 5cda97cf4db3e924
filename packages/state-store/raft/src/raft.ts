/** The contract with the driver: inputs in, a `Ready` out. Synchronous; the same inputs give the same outputs, always. */
import type { ConfChange } from './conf-change.ts';
import type { Config, Entry, NodeId, SnapshotMeta } from './entry.ts';
import type { Message } from './message.ts';
import type { Ready, Role } from './ready.ts';

/** The outcome of a proposal or a read. An `accepted` one can still be lost if the leader fails. */
export type Acceptance = 'accepted' | 'noLeader' | 'dropped';

/**
 * The outcome of a conf change. `pending`: retry once the previous one is applied, or when a new leader has committed
 * an entry of its term. `dropped`: leadership is being transferred. `invalid`: `nextConfig` gives the reason.
 */
export type ConfChangeAcceptance = 'accepted' | 'notLeader' | 'pending' | 'dropped' | 'invalid';

/** A leader's view of one member. */
export interface ProgressStatus {
  readonly match: number;
  readonly next: number;
  readonly state: 'probe' | 'replicate' | 'snapshot';
  readonly recentActive: boolean;
  readonly inflight: number;
}

export interface RaftStatus {
  readonly id: NodeId;
  readonly term: number;
  readonly vote: NodeId;
  readonly leader: NodeId;
  readonly role: Role;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  /** The end of the contiguous durable log. */
  readonly syncedIndex: number;
  /** The compaction point; entries after it are in memory. */
  readonly compactedIndex: number;
  /** The target of a leadership transfer, or `noNode`. */
  readonly transferee: NodeId;
  /** The leader's view of every member, including itself while it is a member; empty on non-leaders. */
  readonly progress: ReadonlyMap<NodeId, ProgressStatus>;
  /** As of the last applied conf change. */
  readonly config: Config;
  /** A conf change is in the log and not applied. */
  readonly confChangePending: boolean;
}

export interface Raft {
  readonly id: NodeId;
  readonly term: number;
  readonly leader: NodeId;
  readonly role: Role;
  readonly commit: number;
  readonly lastIndex: number;
  /**
   * The end of the contiguous durable log. It decreases when a leader overwrites entries, or a snapshot replaces the log.
   */
  readonly syncedIndex: number;
  /** As of the last applied conf change. */
  readonly config: Config;
  /** Advances logical time by one tick. */
  tick(): void;
  /** Processes a message addressed to this member. */
  step(message: Message): void;
  /** Proposes one entry for each item of `data`; none may be empty. A follower forwards them all in one message. */
  propose(data: readonly Uint8Array[]): Acceptance;
  /**
   * Appends a conf change to the leader's log; it is never forwarded. It takes effect on each member when that member
   * applies the entry. @throws ConfChangeFormatError when it does not fit the format.
   */
  proposeConfChange(change: ConfChange): ConfChangeAcceptance;
  /**
   * Requests the index that must be applied before a read is linearizable. The response is a `ReadState` with the same
   * context, and may never arrive. Contexts must be unique across members and restarts.
   */
  readIndex(context: string): Acceptance;
  /** Transfers leadership to a voter; aborts after an election timeout. Proposals are dropped in the meantime. */
  transferLeadership(to: NodeId): 'accepted' | 'notLeader' | 'notVoter';
  /** Campaigns now, with a pre-vote if enabled. No effect on a leader, a non-voter, or a candidate whose vote is not durable yet. */
  campaign(): void;
  /**
   * Reports that the process of `leader` is dead. This member may then vote without waiting for the election timeout.
   */
  releaseLeader(leader: NodeId): void;
  /** Discards the log up to `index`, which must be applied and durable in the state machine. */
  compact(index: number): void;
  /** Describes a snapshot of the state at `index`, which lies between the compaction point and the last applied entry. */
  snapshotMeta(index: number): SnapshotMeta;
  /** Reports whether the snapshot sent to `id` arrived. Call it once for each snapshot message. */
  reportSnapshot(id: NodeId, ok: boolean): void;
  /** Reports that messages to `id` were lost. */
  reportUnreachable(id: NodeId): void;
  hasReady(): boolean;
  ready(): Ready | undefined;
  /** Reports that the write of this Ready is durable. */
  synced(ready: Ready): void;
  /** Reports that the state machine has applied everything up to `index`. */
  applied(index: number): void;
  /**
   * Reports that the state machine has applied everything up to this committed `confChange` entry, which takes effect now. Call it for each
   * one, in order, before `applied` passes it. Returns the configuration from this entry on, part of the state at this index.
   * @throws ConfChangeFormatError for an entry of a newer version: the member must stop.
   */
  applyConfChange(entry: Entry): Config;
  /**
   * Like `applyConfChange`, for a change that the state machine rejects. Every member must reject it. Nothing changes.
   */
  rejectConfChange(entry: Entry): Config;
  status(): RaftStatus;
}
