/**
 * Sorts the keys of a range in slices, and keeps only as many as its limit needs. It holds an ID and a numeric rank for
 * each key, and no value. Keys that compare as equal stay in key order.
 */
import { etcdserverpb } from '@flotilla/wire';
import type { KeyId } from '../mvcc/key-table.ts';
import { beginsLargeSort, sortPositions } from './merge-sort.ts';
import { type Slice, workOf } from '../mvcc/slice.ts';
import type { View } from '../mvcc/view.ts';

type RangeRequest = etcdserverpb.RangeRequest.$Properties;

const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;
/** The rank of a value is its first bytes, as many as a number holds exactly. */
const rankBytes = 6;

export class Ranking {
  readonly #view: View;
  readonly #slice: Slice;
  readonly #limit: number;
  readonly #target: etcdserverpb.RangeRequest.SortTarget;
  readonly #sign: 1 | -1;
  #ids: KeyId[] = [];
  #ranks: number[] = [];
  #added = 0;
  /** True if the first `#limit` keys are sorted, so that a key which comes after the last of them can be ignored. */
  #isTrimmed = false;

  constructor({ view, request }: { readonly view: View; readonly request: RangeRequest }, limit: number, slice: Slice) {
    this.#view = view;
    this.#slice = slice;
    this.#limit = limit;
    this.#target = request.sort_target ?? SortTarget.KEY;
    this.#sign = request.sort_order === SortOrder.DESCEND ? -1 : 1;
  }

  /** Adds a key. Keys must be added in key order. */
  add(id: KeyId): void {
    const rank = this.#sign * this.#rankOf(id);
    if (this.#isTrimmed && rank > (this.#ranks[this.#limit - 1] as number)) return;
    this.#ranks.push(rank);
    beginsLargeSort(this.#ids.push(id), this.#slice);
    // The usual request for the first or last key needs no sort at all.
    if (this.#limit === 1) this.#keepOne();
  }

  /** Drops the keys beyond the limit, if there are enough of them to be worth a sort. */
  *trim(): Generator<undefined, void> {
    if (this.#limit === 1 || this.#ids.length < 2 * this.#limit) return;
    const order = Array.from(yield* this.#sort());
    this.#ids = order.map((at) => this.#ids[at] as KeyId);
    this.#ranks = order.map((at) => this.#ranks[at] as number);
    this.#isTrimmed = true;
  }

  /** Returns the first keys in the sort order, up to the limit. */
  *first(): Generator<undefined, Uint32Array> {
    const ids = (yield* this.#sort()).map((at) => this.#ids[at] as KeyId);
    this.#ids = [];
    this.#ranks = [];
    this.#slice.isSortingMany = false;
    this.#slice.heldBytes = ids.byteLength;
    return ids;
  }

  #keepOne(): void {
    this.#isTrimmed = true;
    if (this.#ids.length < 2) return;
    const kept = this.#comesFirst(1, 0) ? 1 : 0;
    this.#ids = [this.#ids[kept] as KeyId];
    this.#ranks = [this.#ranks[kept] as number];
  }

  #rankOf(id: KeyId): number {
    switch (this.#target) {
      case SortTarget.VERSION:
        return this.#view.number(id, 'version', this.#slice);
      case SortTarget.CREATE:
        return this.#view.number(id, 'createRevision', this.#slice);
      case SortTarget.MOD:
        return this.#view.number(id, 'modRevision', this.#slice);
      case SortTarget.VALUE: {
        const value = this.#value(id);
        let rank = 0;
        for (let i = 0; i < rankBytes; i++) rank = rank * 256 + (value[i] ?? 0);
        return rank;
      }
      default:
        return this.#added++;
    }
  }

  #value(id: KeyId): Uint8Array {
    const { value } = this.#view.version(id, this.#slice);
    this.#slice.left -= workOf.copy(value.length / 8);
    return value;
  }

  /** Returns true if the key at position `a` comes strictly before the one at `b`. */
  #comesFirst(a: number, b: number): boolean {
    const difference = (this.#ranks[a] as number) - (this.#ranks[b] as number);
    if (difference !== 0 || this.#target !== SortTarget.VALUE) return difference < 0;
    return this.#sign * Buffer.compare(this.#value(this.#ids[a] as KeyId), this.#value(this.#ids[b] as KeyId)) < 0;
  }

  /** Returns the positions of the first keys, up to the limit. */
  *#sort(): Generator<undefined, Uint32Array> {
    const order = yield* sortPositions(this.#ids.length, (a, b) => this.#comesFirst(a, b), this.#slice);
    return order.subarray(0, Math.min(order.length, this.#limit));
  }
}
