/**
 * A leader's view of one member. Three states:
 *
 * - `probe`: it is unknown where the logs agree; one append at a time, each waits for an answer.
 * - `replicate`: they agree up to `match`; appends are pipelined and `next` runs ahead, within the in-flight window.
 * - `snapshot`: it needs entries that are compacted; nothing is sent until the snapshot arrived or failed.
 */
import { Inflights } from './inflights.ts';
import { invariant } from './invariant.ts';

export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export class Progress {
  /** Highest index known to be durable there. Never regresses within a term. Invariant: match < next. */
  match = 0;
  /** The next index to send. In `probe` and `snapshot` it does not move with a send. */
  next: number;
  state: ProgressState = 'probe';
  /** In `probe`: an append is under way. */
  paused = false;
  /** In `snapshot`: the index of the snapshot on its way. Otherwise 0. */
  pendingSnapshot = 0;
  /** Whether the member has answered since the last check of the quorum. */
  recentActive = false;
  /** The highest commit index sent to the member, limited to the entries that it had been sent by then. */
  sentCommit = 0;
  /** The newest ReadIndex round that the member has confirmed. */
  confirmedRound = 0;
  readonly inflights: Inflights;
  /** An append response came since the last heartbeat tick. */
  #answered = false;
  /** A whole heartbeat interval passed without an append response: what was sent may be lost. */
  #silent = false;
  /** In `replicate`: send an append, even an empty one. If earlier appends were lost, the member rejects it. */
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

  /** Records that the member holds everything up to `index`. Returns whether `match` rose. */
  accepted(index: number): boolean {
    this.#answered = true;
    const news = index > this.match;
    if (news) this.match = index;
    this.next = Math.max(this.next, index + 1);
    if (this.state === 'replicate') this.inflights.freeTo(index);
    return news;
  }

  /**
   * Records that the member rejected an append after `index`; the logs can match up to `hint` at most. Late answers are
   * ignored. So is a rejection of entries that the member had confirmed: it lost its disk, and immediate retries would
   * never end.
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

  /** A heartbeat interval begins. */
  heartbeatTick(): void {
    this.#silent = !this.#answered;
    this.#answered = false;
  }

  /**
   * Records that the member answered a heartbeat. If it has answered no append for a whole interval, the appends were
   * lost and are sent again. That happens once an interval, even if read rounds send more heartbeats. `behind`: the
   * member lacks entries.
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
