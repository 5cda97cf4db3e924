/**
 * Declares the `Raft` interface, the contract with the driver, which is the code that runs Raft and does its I/O. The
 * driver passes in ticks, messages and proposals, and takes out a `Ready`. All calls are synchronous and deterministic.
 */
import type { ConfChange } from './conf-change.ts';
import type { Config, Entry, NodeId, SnapshotMeta } from './entry.ts';
import type { Message } from './message.ts';
import type { Ready, Role } from './ready.ts';

/** The outcome of a proposal or a read. An `accepted` one can still be lost if the leader fails. */
export type Acceptance = 'accepted' | 'noLeader' | 'dropped';

/**
 * The outcome of proposing a conf change. `pending` means that the caller should retry once the previous change is
 * applied, or once a new leader has committed an entry of its term. `dropped` means that leadership is being
 * transferred. For `invalid`, `nextConfig` gives the reason.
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
  /** The highest index up to which the whole log is durable. */
  readonly syncedIndex: number;
  /** The compaction point; entries after it are in memory. */
  readonly compactedIndex: number;
  /** The target of a leadership transfer, or `noNode`. */
  readonly transferee: NodeId;
  /** The leader's view of every member, including itself while it is a member; empty on non-leaders. */
  readonly progress: ReadonlyMap<NodeId, ProgressStatus>;
  /** The configuration as of the last applied conf change. */
  readonly config: Config;
  /** True if the log has a conf change that is not applied yet. */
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
   * The highest index up to which the whole log is durable. It decreases when a leader overwrites entries, or a
   * snapshot replaces the log.
   */
  readonly syncedIndex: number;
  /** The configuration as of the last applied conf change. */
  readonly config: Config;
  /** Advances logical time by one tick. */
  tick(): void;
  /**
   * Advances only a leader's heartbeat timer by one tick. A driver that calls this in place of some ticks lengthens the
   * election timeout, and still sends every heartbeat.
   */
  tickHeartbeat(): void;
  /** Processes a message addressed to this member. */
  step(message: Message): void;
  /** Proposes one entry for each item of `data`; none may be empty. A follower forwards them all in one message. */
  propose(data: readonly Uint8Array[]): Acceptance;
  /**
   * Appends a conf change to the leader's log. A follower does not forward it. The change takes effect on each member
   * when that member applies the entry.
   * @throws ConfChangeFormatError if the change cannot be encoded.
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
  /** Reports that `leader` is dead or silent. This member may then vote without waiting for the election timeout. */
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
   * Reports that the state machine has applied everything up to this committed `confChange` entry, and makes the change
   * take effect. Call it for each conf change, in order, before calling `applied` with that index or a later one.
   * Returns the new configuration, which the driver must store with the state at this index.
   * @throws ConfChangeFormatError if the entry has a newer format version. The member must then stop.
   */
  applyConfChange(entry: Entry): Config;
  /**
   * Like `applyConfChange`, but for a change that the state machine rejects, so the configuration stays the same. All
   * members must reject the same changes.
   */
  rejectConfChange(entry: Entry): Config;
  status(): RaftStatus;
}
