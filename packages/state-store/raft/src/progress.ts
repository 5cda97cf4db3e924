/**
 * A leader's replication progress for one member. It has three states:
 *
 * - `probe`: the leader does not know where the logs match. It sends one append at a time and waits for the response.
 * - `replicate`: the logs match up to `match`. Appends are pipelined and `next` runs ahead, within the in-flight
 *   window.
 * - `snapshot`: the member needs entries that are compacted. Nothing is sent until the snapshot has arrived or failed.
 */
import { Inflights } from './inflights.ts';
import { invariant } from './invariant.ts';

export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export class Progress {
  /** The highest index known to be durable on the member. It never decreases within a term. Invariant: match < next. */
  match = 0;
  /** The index of the next entry to send. Sending advances it only in the `replicate` state. */
  next: number;
  state: ProgressState = 'probe';
  /** In the `probe` state, true while the leader waits for a response and sends no further append. */
  paused = false;
  /** In the `snapshot` state, the index of the snapshot being sent. Otherwise 0. */
  pendingSnapshot = 0;
  /** Whether the member has answered since the last check of the quorum. */
  recentActive = false;
  /** The highest commit index sent to the member, capped at the last entry that had been sent to it by then. */
  sentCommit = 0;
  /** The newest ReadIndex round that the member has confirmed. */
  confirmedRound = 0;
  readonly inflights: Inflights;
  /** True if an append response has arrived since the last heartbeat tick. */
  #answered = false;
  /**
   * True if a whole heartbeat interval passed without an append response, so that earlier appends may have been lost.
   */
  #silent = false;
  /**
   * In the `replicate` state, forces one append even if it is empty. If earlier appends were lost, the member rejects
   * it, which triggers retransmission.
   */
  #nudged = false;

  constructor({ next, inflights }: { next: number; inflights: Inflights }) {
    this.next = next;
    this.inflights = inflights;
  }

  get nudged(): boolean {
    return this.#nudged;
  }

  becomeProbe(): void {
    this.next = Math.max(this.match, this.pendingSnapshot) + 1;
    this.#enter('probe');
  }

  becomeReplicate(): void {
    this.next = this.match + 1;
    this.#enter('replicate');
  }

  becomeSnapshot(index: number): void {
    this.#enter('snapshot');
    this.pendingSnapshot = index;
    this.next = index + 1;
  }

  /** Records that the snapshot arrived or was lost. Nothing more is sent until the member answers a heartbeat. */
  snapshotDone({ ok }: { ok: boolean }): void {
    if (!ok) this.pendingSnapshot = 0;
    this.becomeProbe();
    this.paused = true;
  }

  /** Records that an append was sent: `count` entries of `bytes` bytes in all, ending at `lastIndex`. */
  sent({ lastIndex, count, bytes }: { lastIndex: number; count: number; bytes: number }): void {
    invariant(this.state !== 'snapshot', 'an append left to a member that waits for a snapshot');
    this.#nudged = false;
    if (this.state === 'probe') {
      this.paused = true;
    } else if (count > 0) {
      this.next = lastIndex + 1;
      this.inflights.add({ lastIndex, bytes });
    }
  }

  /** Records that the member has acknowledged all entries up to `index`. Returns true if `match` increased. */
  accepted(index: number): boolean {
    this.#answered = true;
    const news = index > this.match;
    if (news) this.match = index;
    this.next = Math.max(this.next, index + 1);
    if (this.state === 'replicate') this.inflights.freeTo(index);
    return news;
  }

  /**
   * Records that the member rejected an append with the previous index `index`, and that the logs can match up to
   * `hint` at most. Stale rejections are ignored. So is a rejection of entries that the member had acknowledged: such a
   * member has lost its disk, and immediate retries would never end.
   */
  rejected({ index, hint }: { index: number; hint: number }): void {
    this.#answered = true;
    if (index <= this.match) return;
    if (this.state === 'replicate') {
      this.becomeProbe();
    } else if (this.state === 'probe' && index === this.next - 1) {
      this.next = Math.max(Math.min(index, hint + 1), this.match + 1);
      this.paused = false;
    }
  }

  /** Starts a new heartbeat interval, and records whether the previous one passed without an append response. */
  heartbeatTick(): void {
    this.#silent = !this.#answered;
    this.#answered = false;
  }

  /**
   * Records that the member answered a heartbeat. If it has answered no append for a whole interval, the appends are
   * assumed lost and are sent again. That happens at most once per interval, even if ReadIndex rounds send more
   * heartbeats. `behind` is true if the member lacks entries.
   */
  heartbeatAnswered({ behind }: { behind: boolean }): void {
    this.recentActive = true;
    if (!this.#silent) return;
    this.#silent = false;
    if (this.state === 'probe') this.paused = false;
    if (this.state === 'replicate' && behind) this.#nudged = true;
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.paused = false;
    this.pendingSnapshot = 0;
    this.#nudged = false;
    this.inflights.clear();
    invariant(this.match < this.next, 'match < next');
  }
}
