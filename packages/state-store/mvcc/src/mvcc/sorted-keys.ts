/**
 * The sorted index: the IDs of all keys in key order, stored as a list of blocks of up to 512 IDs. An insert moves at
 * most a few hundred numbers, a lookup takes two binary searches, and whole blocks are counted without reading their
 * keys.
 *
 * Invariants: no block is empty, and a block's `live` is the number of its keys that are not deleted.
 */
import { assert } from '@flotilla/base';
import { compareBytes, noBytes } from '../encoding/bytes.ts';
import type { Interval } from '../requests/interval.ts';
import type { KeyId, KeyTable } from './key-table.ts';
import { type KeyList, KeyWords, readKeyWord } from './key-words.ts';

const blockCapacity = 512;
/** The number of keys that `build` puts in each block. The remaining capacity is left for later inserts. */
const builtCount = 384;

class Block implements KeyList {
  readonly ids = new Uint32Array(blockCapacity);
  readonly words = new KeyWords(blockCapacity);
  count = 0;
  live = 0;
  /** A copy of the block's first key, so that the search across blocks touches few cache lines. */
  firstKey: Uint8Array = noBytes;
  readonly #table: KeyTable;

  constructor(table: KeyTable) {
    this.#table = table;
  }

  compareAt(position: number, key: Uint8Array): number {
    return this.#table.compareKey(this.ids[position] as KeyId, key);
  }

  keyAt(position: number): Uint8Array {
    return this.#table.key(this.ids[position] as KeyId);
  }

  wordAt(position: number, from: number): number {
    return this.#table.keyWord(this.ids[position] as KeyId, from);
  }

  /** Returns the number of keys in the block that are less than `key`. */
  position(key: Uint8Array): number {
    return this.words.position(key, this, this.count);
  }

  insert(position: number, key: Uint8Array, id: KeyId): void {
    const { ids, words, count } = this;
    if (position < count) ids.copyWithin(position + 1, position, count);
    ids[position] = id;
    this.count++;
    if (position === 0) this.firstKey = Uint8Array.from(key);
    // A key inserted between two others always shares their common prefix. A key at either end may not, and then
    // `words`, which holds each key's four bytes after that prefix, must be recomputed.
    const isBetween = position > 0 && position < count;
    if (isBetween || (count > 0 && words.accepts(key))) words.insert(position, key, count);
    else words.take(this, this.count);
  }

  remove(position: number): void {
    this.ids.copyWithin(position, position + 1, this.count);
    this.words.remove(position, this.count);
    this.count--;
    if (position === 0 && this.count > 0) this.firstKey = this.keyAt(0).slice();
  }

  /** Splits the block. It keeps its first `kept` keys, and the rest move to a new block, which is returned. */
  split(kept: number): Block {
    const right = new Block(this.#table);
    right.fill(this.ids.subarray(kept, this.count));
    right.words.takePart(this.words, kept, right, right.count);
    this.count = kept;
    this.live -= right.live;
    this.words.takePart(this.words, 0, this, kept);
    return right;
  }

  /** Fills the block with the given key IDs. The caller must then compute the block's `words`. */
  fill(ids: Uint32Array): void {
    this.ids.set(ids);
    this.count = ids.length;
    for (const id of ids) if (this.#table.isLive(id)) this.live++;
    this.firstKey = this.keyAt(0).slice();
  }
}

/** A position in the sorted index: a block, and a position within that block. */
export interface Place {
  readonly block: number;
  readonly position: number;
}

export class SortedKeys implements KeyList {
  readonly #table: KeyTable;
  readonly #blocks: Block[] = [];
  /** The search words (see `KeyWords`) for the first key of each block. */
  readonly #firstWords = new KeyWords(64);
  #count = 0;
  #live = 0;

  constructor(table: KeyTable) {
    this.#table = table;
  }

  get count(): number {
    return this.#count;
  }

  get liveCount(): number {
    return this.#live;
  }

  /** Builds the index from all keys in one step. The index must be empty, and `ids` must be sorted by key. */
  build(ids: Uint32Array): void {
    assert(this.#count === 0, 'an order is built over another');
    for (let first = 0; first < ids.length; first += builtCount) {
      const block = new Block(this.#table);
      block.fill(ids.subarray(first, first + builtCount));
      block.words.take(block, block.count);
      this.#blocks.push(block);
      this.#live += block.live;
    }
    this.#count = ids.length;
    if (ids.length > 0) this.#firstWords.take(this, this.#blocks.length);
  }

  /** Inserts a key, which must not be in the index yet. */
  insert(key: Uint8Array, id: KeyId): void {
    let index = this.#blockOf(key);
    let block = this.#blocks[index];
    let position = block?.position(key) ?? 0;
    const isAtEnd = index === this.#blocks.length - 1 && position === blockCapacity;
    if (!block || isAtEnd) {
      // Appending to a full last block starts a new block instead of splitting, so that keys inserted in order produce
      // full blocks.
      block = new Block(this.#table);
      index = this.#blocks.length;
      position = 0;
    } else if (block.count === blockCapacity) {
      const kept = blockCapacity / 2;
      const right = block.split(kept);
      this.#addBlock(index + 1, right);
      if (position > kept) {
        block = right;
        position -= kept;
      }
    }
    block.insert(position, key, id);
    if (index === this.#blocks.length) this.#addBlock(index, block);
    else if (position === 0) this.#firstKeyChanged(index);
    this.#count++;
    if (this.#table.isLive(id)) this.#addLive(block, 1);
  }

  /** Removes a key from the index. The key must be in the index and already deleted. */
  remove(key: Uint8Array): void {
    const index = this.#blockOf(key);
    const block = this.#blocks[index] as Block;
    const position = block.position(key);
    block.remove(position);
    this.#count--;
    if (block.count === 0) {
      this.#firstWords.remove(index, this.#blocks.length);
      this.#blocks.splice(index, 1);
    } else if (position === 0) {
      this.#firstKeyChanged(index);
    }
  }

  /** Updates the live counts after a key in the index was re-created (1) or deleted (-1). */
  changeLiveness(key: Uint8Array, change: 1 | -1): void {
    this.#addLive(this.#blocks[this.#blockOf(key)] as Block, change);
  }

  /** Calls `visit` with the ID of each key in [start, end), in key order, until it returns false. */
  scan(start: Uint8Array, end: Uint8Array | undefined, visit: (id: KeyId) => boolean): void {
    this.#scan({ start, end, skipsDeleted: false }, visit);
  }

  /** Like {@link scan}, but only for the keys that are not deleted. Blocks without such a key cost nothing. */
  scanLive(start: Uint8Array, end: Uint8Array | undefined, visit: (id: KeyId) => boolean): void {
    this.#scan({ start, end, skipsDeleted: true }, (id) => !this.#table.isLive(id) || visit(id));
  }

  #scan(
    { start, end, skipsDeleted }: Omit<Interval, 'isPoint'> & { readonly skipsDeleted: boolean },
    visit: (id: KeyId) => boolean,
  ): void {
    let { block: index, position } = this.place(start);
    const last = end === undefined ? undefined : this.place(end);
    for (; index < this.#blocks.length; index++, position = 0) {
      const block = this.#blocks[index] as Block;
      if (last !== undefined && index > last.block) return;
      if (skipsDeleted && block.live === 0) continue;
      const stop = last?.block === index ? last.position : block.count;
      for (; position < stop; position++) if (!visit(block.ids[position] as number)) return;
    }
  }

  /** Returns the number of live keys in [start, end). */
  countLive(start: Uint8Array, end: Uint8Array | undefined): number {
    const from = this.place(start);
    const last = end === undefined ? { block: this.#blocks.length, position: 0 } : this.place(end);
    let live = 0;
    for (let index = from.block; index <= last.block && index < this.#blocks.length; index++) {
      const block = this.#blocks[index] as Block;
      const first = index === from.block ? from.position : 0;
      const stop = index === last.block ? last.position : block.count;
      if (first === 0 && stop === block.count) live += block.live;
      else for (let i = first; i < stop; i++) if (this.#table.isLive(block.ids[i] as number)) live++;
    }
    return live;
  }

  /** Returns the position of the first key that is greater than or equal to `key`. */
  place(key: Uint8Array): Place {
    const index = this.#blockOf(key);
    return { block: index, position: this.#blocks[index]?.position(key) ?? 0 };
  }

  compareAt(block: number, key: Uint8Array): number {
    return compareBytes(this.keyAt(block), key);
  }

  keyAt(block: number): Uint8Array {
    return (this.#blocks[block] as Block).firstKey;
  }

  wordAt(block: number, from: number): number {
    const key = this.keyAt(block);
    return readKeyWord(key, from, key.length);
  }

  #addLive(block: Block, change: 1 | -1): void {
    block.live += change;
    this.#live += change;
    assert(block.live >= 0 && block.live <= block.count, 'a block counts more live keys than it has');
  }

  #addBlock(index: number, block: Block): void {
    const count = this.#blocks.length;
    this.#blocks.splice(index, 0, block);
    if (count > 0 && this.#firstWords.accepts(block.firstKey)) this.#firstWords.insert(index, block.firstKey, count);
    else this.#firstWords.take(this, count + 1);
  }

  #firstKeyChanged(index: number): void {
    const key = this.keyAt(index);
    if (this.#firstWords.accepts(key)) this.#firstWords.replace(index, key);
    else this.#firstWords.take(this, this.#blocks.length);
  }

  /**
   * Returns the index of the last block whose first key is less than or equal to `key`, or 0 if there is no such block.
   */
  #blockOf(key: Uint8Array): number {
    const count = this.#blocks.length;
    if (count === 0) return 0;
    const position = this.#firstWords.position(key, this, count);
    const isFirstKey = position < count && this.compareAt(position, key) === 0;
    return isFirstKey ? position : Math.max(0, position - 1);
  }
}
