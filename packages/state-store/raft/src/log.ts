/**
 * A member's in-memory Raft log after its compaction point, with the indexes that track its progress. They are ordered
 * as follows:
 *
 *     compacted ≤ applied ≤ applying ≤ committed ≤ lastIndex     and     synced ≤ written ≤ lastIndex
 *
 * The exception is a received snapshot: until it is installed, `applied` and `synced` are below `compacted`.
 *
 * `committed` may be ahead of `synced`, because a quorum may hold entries that this member has not synced yet.
 */
import { entryBytes, type Entry, type EntryId } from './entry.ts';
import { invariant } from './invariant.ts';

const nothing: readonly Entry[] = [];

export class RaftLog {
  /** The entries after `compacted`: entry i has index `compacted.index + 1 + i`. */
  #entries: Entry[];
  /**
   * A cache of the last result of `slice`. Followers at the same index then get the same array, so the transport
   * encodes it only once.
   */
  #shared: { from: number; to: number; entries: readonly Entry[] } | undefined;
  #compacted: EntryId;
  #committed: number;
  #applying: number;
  #applied: number;
  #written: number;
  /** The last index of the write in progress. It is lowered if entries of that write are truncated meanwhile. */
  #writing: number;
  #synced: number;
  /** The indexes of the conf change entries in memory, in ascending order. */
  #confChanges: number[] = [];

  constructor(start: { compacted: EntryId; entries: readonly Entry[]; committed: number; applied: number }) {
    this.#entries = [...start.entries];
    this.#compacted = start.compacted;
    this.#committed = Math.max(start.committed, start.applied);
    this.#applying = start.applied;
    this.#applied = start.applied;
    this.#written = this.lastIndex;
    this.#writing = this.lastIndex;
    this.#synced = this.lastIndex;
    for (const { type, index } of start.entries) if (type === 'confChange') this.#confChanges.push(index);
    this.#checkStart();
  }

  /** The index and term of the last compacted entry, which precedes the first entry in memory. */
  get compacted(): EntryId {
    return this.#compacted;
  }

  /** The highest index known to be stored on a quorum. It never decreases. */
  get committed(): number {
    return this.#committed;
  }

  /** The highest index that was handed to the driver to be applied. */
  get applying(): number {
    return this.#applying;
  }

  get applied(): number {
    return this.#applied;
  }

  /** The highest index that was handed to the driver to be written. Truncation lowers it. */
  get written(): number {
    return this.#written;
  }

  /** The highest index up to which the whole log is durable. Truncation lowers it. */
  get synced(): number {
    return this.#synced;
  }

  get lastIndex(): number {
    return this.#compacted.index + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#compacted.term;
  }

  /**
   * Returns the term of the entry at `index`, or `undefined` if that entry is compacted or beyond the end of the log.
   */
  termAt(index: number): number | undefined {
    if (index === this.#compacted.index) return this.#compacted.term;
    return this.#entries[index - this.#compacted.index - 1]?.term;
  }

  /** Returns the index of the first conf change after `index`, if there is one. */
  confChangeAfter(index: number): number | undefined {
    return this.#confChanges.length === 0 ? undefined : this.#confChanges.find((one) => one > index);
  }

  /** Returns the index of the last conf change at or before `index`, considering only the entries in memory. */
  confChangeUpTo(index: number): number | undefined {
    return this.#confChanges.findLast((one) => one <= index);
  }

  /**
   * The commit index that the log's content alone proves: the index of the second-to-last conf change. A leader appends
   * a conf change only after it has applied the previous one, so all conf changes but the last are committed, even if a
   * crash lost the commit index.
   */
  get provenCommit(): number {
    return this.#confChanges.at(-2) ?? 0;
  }

  /**
   * Returns true if a candidate's log, which ends with `last`, is at least as up-to-date as this log (Raft paper
   * 5.4.1).
   */
  isUpToDate(last: EntryId): boolean {
    return last.term > this.lastTerm || (last.term === this.lastTerm && last.index >= this.lastIndex);
  }

  /**
   * Returns the highest index, up to `index`, whose term is at most `term`. Above that index, this log cannot match a
   * log whose terms are at most `term`. The search stops at the compaction point.
   */
  lastIndexWithin({ index, term }: EntryId): number {
    let candidate = Math.min(index, this.lastIndex);
    while (candidate > this.#compacted.index && (this.termAt(candidate) as number) > term) candidate--;
    return candidate;
  }

  /** Appends entries, which must directly follow the last entry. */
  append(entries: readonly Entry[]): void {
    let index = this.lastIndex;
    let term = this.lastTerm;
    for (const entry of entries) {
      invariant(entry.index === index + 1 && entry.term >= term, 'appended entries continue the log');
      this.#entries.push(entry);
      if (entry.type === 'confChange') this.#confChanges.push(entry.index);
      index = entry.index;
      term = entry.term;
    }
  }

  /**
   * Merges a leader's entries, which follow the matching entry at `prevIndex`. Entries that this log already has are
   * skipped, and the log is truncated at the first conflict.
   */
  merge(prevIndex: number, entries: readonly Entry[]): void {
    const news = entries.findIndex(({ index, term }) => this.termAt(index) !== term);
    if (news === -1) return;
    const first = prevIndex + 1 + news;
    if (first <= this.lastIndex) this.#truncate(first);
    this.append(news === 0 ? entries : entries.slice(news));
  }

  /** Returns the entries in the index range [from, to). */
  slice({ from, to }: { from: number; to: number }): readonly Entry[] {
    if (from >= to) return nothing;
    invariant(from > this.#compacted.index && to <= this.lastIndex + 1, 'sliced entries are in memory');
    if (this.#shared?.from !== from || this.#shared.to !== to) {
      const base = this.#compacted.index + 1;
      this.#shared = { from, to, entries: this.#entries.slice(from - base, to - base) };
    }
    return this.#shared.entries;
  }

  /**
   * Returns as many entries of [from, to) as fit into `maxBytes`, and their total size. The first entry is included
   * even if it is larger.
   */
  sliceBytes(range: { from: number; to: number; maxBytes: number }): { entries: readonly Entry[]; bytes: number } {
    const base = this.#compacted.index + 1;
    let bytes = 0;
    let to = range.from;
    while (to < range.to) {
      const more = entryBytes(this.#entries[to - base] as Entry);
      if (to > range.from && bytes + more > range.maxBytes) break;
      bytes += more;
      to++;
    }
    return { entries: this.slice({ from: range.from, to }), bytes };
  }

  /** Returns the total size in bytes of the entries in [from, to). */
  bytesOf({ from, to }: { from: number; to: number }): number {
    const base = this.#compacted.index + 1;
    let bytes = 0;
    for (let index = from; index < to; index++) bytes += entryBytes(this.#entries[index - base] as Entry);
    return bytes;
  }

  commitTo(index: number): void {
    if (index <= this.#committed) return;
    invariant(index <= this.lastIndex, 'a commit index beyond the log: confirmed entries were lost');
    this.#committed = index;
  }

  /** Returns the entries that have not been handed to the driver for writing yet, and marks them as being written. */
  takeUnwritten(): readonly Entry[] {
    const entries = this.slice({ from: this.#written + 1, to: this.lastIndex + 1 });
    this.#written = this.lastIndex;
    this.#writing = this.lastIndex;
    return entries;
  }

  /**
   * Records that the outstanding write is durable. If the log was truncated during the write, `#writing` (the last
   * index being written) was lowered too. So entries that replaced the truncated ones are never mistaken for durable.
   */
  markWriteDurable(): void {
    this.#synced = this.#writing;
  }

  /**
   * Returns the next committed entries to apply, up to `maxBytes`, and marks them as being applied. The first entry is
   * included even if it is larger.
   */
  takeCommitted({ maxBytes }: { maxBytes: number }): readonly Entry[] {
    const { entries } = this.sliceBytes({ from: this.#applying + 1, to: this.#committed + 1, maxBytes });
    this.#applying += entries.length;
    return entries;
  }

  appliedTo(index: number): void {
    if (index <= this.#applied) return;
    invariant(index <= this.#applying, 'applied what was not handed out');
    this.#applied = index;
  }

  compactTo(index: number): void {
    if (index <= this.#compacted.index) return;
    invariant(index <= this.#applied, 'compacted only what is applied');
    invariant(index <= this.#synced, 'compacted only what is synced');
    const term = this.termAt(index) as number;
    this.#entries = this.#entries.slice(index - this.#compacted.index);
    this.#compacted = { index, term };
    this.#confChanges = this.#confChanges.filter((one) => one > index);
  }

  /**
   * Replaces the whole log with a snapshot. Until the snapshot's write is confirmed, only the committed part of the old
   * log counts as durable, even if an earlier write completes meanwhile.
   */
  restore(snapshot: EntryId): void {
    invariant(snapshot.index > this.#committed, 'a snapshot replaces only what is behind it');
    this.#synced = Math.min(this.#synced, this.#committed);
    this.#writing = this.#synced;
    this.#entries = [];
    this.#confChanges = [];
    this.#shared = undefined;
    this.#compacted = { index: snapshot.index, term: snapshot.term };
    this.#committed = snapshot.index;
    this.#applying = snapshot.index;
    this.#written = snapshot.index;
  }

  #truncate(from: number): void {
    invariant(from > this.#committed, 'committed entries are never cut off');
    this.#entries.length = from - this.#compacted.index - 1;
    this.#confChanges = this.#confChanges.filter((one) => one < from);
    this.#shared = undefined;
    this.#written = Math.min(this.#written, from - 1);
    this.#writing = Math.min(this.#writing, from - 1);
    this.#synced = Math.min(this.#synced, from - 1);
  }

  #checkStart(): void {
    let { index, term } = this.#compacted;
    for (const entry of this.#entries) {
      invariant(entry.index === index + 1 && entry.term >= term, `the log is broken after entry ${index}`);
      ({ index, term } = entry);
    }
    invariant(
      this.#applied >= this.#compacted.index,
      `applied ${this.#applied} is behind compacted ${this.#compacted.index}`,
    );
    invariant(this.#committed <= index, `commit ${this.#committed} is beyond the last entry ${index}`);
  }
}
