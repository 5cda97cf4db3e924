/**
 * Defines `Ready`, the batch of work that Raft hands to its driver. Each Ready is handed out only once. The driver must
 * acknowledge the work in two ways: `synced(ready)` for each Ready with `mustSync`, and `applied(index)` as it applies
 * committed entries.
 *
 * At most one write is outstanding. Between a Ready with `mustSync` and its `synced`, further Readies contain messages,
 * committed entries and read states, but nothing to write. Entries that arrive meanwhile form the next write.
 */
import type { Entry, HardState, NodeId, SnapshotMeta } from './entry.ts';
import type { Message } from './message.ts';

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/** The current leader and this member's role; not saved to disk. `leader` is `noNode` when unknown. */
export interface SoftState {
  readonly leader: NodeId;
  readonly role: Role;
}

/** A read that this member may serve once it has applied `index`. */
export interface ReadState {
  readonly context: string;
  readonly index: number;
}

export interface Ready {
  /**
   * A snapshot to install; its data was received with the snapshot message. Before appending `entries`, the driver must
   * reset the log so that it starts right after the snapshot's index.
   */
  readonly snapshot: SnapshotMeta | undefined;
  /** The entries to append to the log. The driver must first remove any existing entries from `entries[0].index` on. */
  readonly entries: readonly Entry[];
  /**
   * The hard state to write with the entries, if it changed. If only the commit index changed, `mustSync` is false, and
   * the driver may write it lazily or not at all.
   */
  readonly hardState: HardState | undefined;
  /**
   * True if the driver must make the snapshot, the entries, or a new term or vote durable, and then call
   * `synced(ready)`.
   */
  readonly mustSync: boolean;
  /** Messages that may be sent immediately, in parallel with the write. */
  readonly messages: readonly Message[];
  /** Votes and acknowledgements, to be sent only once this Ready's write is durable. Empty without `mustSync`. */
  readonly messagesAfterSync: readonly Message[];
  /** The committed entries to apply, in order. A quorum has synced them, but this member may not have yet. */
  readonly committed: readonly Entry[];
  readonly readStates: readonly ReadState[];
  /** The new leader and role, if either has changed. */
  readonly softState: SoftState | undefined;
}
