/**
 * The work that raft asks of its driver. A `Ready` is handed out once and does not come back; the driver must give two
 * acknowledgements: `synced(ready)` for each Ready with `mustSync`, and `applied(index)` as committed entries are
 * applied.
 *
 * At most one write is outstanding: from a Ready with `mustSync` until its `synced`, further Readies bring messages,
 * committed entries and read states, but nothing to write. What arrives meanwhile forms the next batch.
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
  /** Install this state (its data was received with the snapshot message) and restart the log after it, before `entries`. */
  readonly snapshot: SnapshotMeta | undefined;
  /** Append these to the log. First remove any existing entries from `entries[0].index` on. */
  readonly entries: readonly Entry[];
  /** Write this with the entries. If only the commit index changed, it comes without `mustSync`, and may be written lazily or not at all. */
  readonly hardState: HardState | undefined;
  /** The snapshot, entries, or a new term or vote must be made durable, then acknowledged with `synced(ready)`. */
  readonly mustSync: boolean;
  /** May be sent immediately, in parallel with the write. */
  readonly messages: readonly Message[];
  /** Votes and acknowledgements, to be sent only once this Ready's write is durable. Empty without `mustSync`. */
  readonly messagesAfterSync: readonly Message[];
  /** Apply these in order. A quorum has synced them, but this member may not have yet. */
  readonly committed: readonly Entry[];
  readonly readStates: readonly ReadState[];
  /** Set when leader or role changed. */
  readonly softState: SoftState | undefined;
}
