/** The contract with the driver: inputs in, a `Ready` out. Synchronous; the same inputs give the same outputs, always. */
import type { ConfChange } from './conf-change.ts';
import type { Config, Entry, NodeId, SnapshotMeta } from './entry.ts';
import type { Message } from './message.ts';
import type { Ready, Role } from './ready.ts';

/** The outcome of a proposal or a read. An `accepted` one can still be lost if the leader fails. */
export type Acceptance = 'accepted' | 'noLeader' | 'dropped';

/**
 * The outcome of a conf change. `pending`: ask again when the one before is applied, or when a new leader has committed an
 * entry of its term. `dropped`: leadership is being handed over. `invalid`: `nextConfig` says why.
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
  /** The end of the unbroken durable log. */
  readonly syncedIndex: number;
  /** The compaction point; entries after it are in memory. */
  readonly compactedIndex: number;
  /** The member that leadership is being handed to, or `noNode`. */
  readonly transferee: NodeId;
  /** Every member as the leader sees it, itself included while it is one; empty on others. */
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
   * The end of the unbroken durable log. It goes down when a leader overwrites entries, or a snapshot replaces the log.
   */
  readonly syncedIndex: number;
  /** As of the last applied conf change. */
  readonly config: Config;
  /** One unit of time has passed. */
  tick(): void;
  /** A message for this member arrived. */
  step(message: Message): void;
  /** Proposes one entry for each item of `data`; none may be empty. A follower forwards them all in one message. */
  propose(data: readonly Uint8Array[]): Acceptance;
  /**
   * Appends a conf change to the leader's log; it is never forwarded. It takes effect on each member when that member
   * applies the entry. @throws ConfChangeFormatError when it does not fit the format.
   */
  proposeConfChange(change: ConfChange): ConfChangeAcceptance;
  /**
   * Asks which index must be applied before a read is linearizable. The answer is a `ReadState` with the same context,
   * and may never come. Contexts must be unique across members and restarts.
   */
  readIndex(context: string): Acceptance;
  /** Hands leadership to a voter; gives up after an election timeout. Meanwhile proposals are dropped. */
  transferLeadership(to: NodeId): 'accepted' | 'notLeader' | 'notVoter';
  /** Campaign now, with a pre-vote where that is on. Without effect on a leader, a non-voter, and a candidate whose own vote is not durable yet. */
  campaign(): void;
  /**
   * Tells raft that the process of `leader` is dead. This member may then vote without waiting for the election
   * timeout.
   */
  releaseLeader(leader: NodeId): void;
  /** Forgets the log up to `index`, which is applied and durable in the state machine. */
  compact(index: number): void;
  /** Describes a snapshot of the state at `index`, which lies between the compaction point and the last applied entry. */
  snapshotMeta(index: number): SnapshotMeta;
  /** Reports whether the snapshot sent to `id` arrived. Call it once for each snapshot message. */
  reportSnapshot(id: NodeId, ok: boolean): void;
  /** Messages to `id` were lost. */
  reportUnreachable(id: NodeId): void;
  hasReady(): boolean;
  ready(): Ready | undefined;
  /** The write of this Ready is durable. */
  synced(ready: Ready): void;
  /** The state machine has applied everything up to `index`. */
  applied(index: number): void;
  /**
   * The state machine has applied everything up to this committed `confChange` entry: its change takes effect now. To be
   * called for each, in order, before `applied` goes past it. Returns the configuration that holds from this entry on; it
   * belongs to the state at this index. @throws ConfChangeFormatError for an entry of a newer version: the member must stop.
   */
  applyConfChange(entry: Entry): Config;
  /**
   * Like `applyConfChange`, for a change that the state machine refuses. Every member must refuse it. Nothing changes.
   */
  rejectConfChange(entry: Entry): Config;
  status(): RaftStatus;
}
