/**
 * Speeds up binary search in a sorted list of keys. For each key, it stores a _word_: the four bytes that follow the
 * prefix that all keys share. The keys themselves are scattered in memory, so a search compares words, and reads a key
 * only if the words are equal.
 *
 * Invariant: all keys in the list begin with the same `prefixLength` bytes. If {@link accepts} rejects a new key, the
 * words must be recomputed.
 *
 * Example: the keys /a/17, /a/21 and /a/21x have the prefix "/a/" and the words "17\0\0", "21\0\0" and "21x\0". A
 * search for /a/20 finds its position from the words alone. A search for /a/21 also reads the second key.
 */
import { commonLength, noBytes } from '../encoding/bytes.ts';

/** The sorted list of keys that a `KeyWords` instance indexes. */
export interface KeyList {
  /** Compares the key at `position` with `key`. Returns a negative number, 0 or a positive number. */
  compareAt(position: number, key: Uint8Array): number;
  /** Returns the key at `position`, as a view that the caller must not retain. */
  keyAt(position: number): Uint8Array;
  /** Returns four bytes of the key at `position`, starting at `from`, in the format of {@link readKeyWord}. */
  wordAt(position: number, from: number): number;
}

export class KeyWords {
  #words: Uint32Array;
  /** A copy of one key, whose first `#prefixLength` bytes are the common prefix. */
  #sample: Uint8Array = noBytes;
  #prefixLength = 0;

  constructor(capacity: number) {
    this.#words = new Uint32Array(capacity);
  }

  /** Returns true if the key begins with the list's common prefix. */
  accepts(key: Uint8Array): boolean {
    const length = this.#prefixLength;
    if (key.length < length) return false;
    for (let i = 0; i < length; i++) if (key[i] !== this.#sample[i]) return false;
    return true;
  }

  /**
   * Inserts a new key's word, that is, its four bytes after the list's common prefix. `accepts` must return true for
   * the key. `count` is the number of keys before the insert.
   */
  insert(position: number, key: Uint8Array, count: number): void {
    if (count === this.#words.length) this.#grow();
    if (position < count) this.#words.copyWithin(position + 1, position, count);
    this.#words[position] = readKeyWord(key, this.#prefixLength, key.length);
  }

  /**
   * Overwrites the entry at `position` with the four bytes of `key` that follow the prefix common to all keys in the
   * list. `accepts` must return true for the key.
   */
  replace(position: number, key: Uint8Array): void {
    this.#words[position] = readKeyWord(key, this.#prefixLength, key.length);
  }

  remove(position: number, count: number): void {
    this.#words.copyWithin(position, position + 1, count);
  }

  /** Recomputes the common prefix of the keys in `list`, and each key's word (its four bytes after that prefix). */
  take(list: KeyList, count: number): void {
    this.#sample = list.keyAt(0).slice();
    this.#prefixLength = commonLength(this.#sample, list.keyAt(count - 1));
    while (this.#words.length < count) this.#grow();
    for (let i = 0; i < count; i++) this.#words[i] = list.wordAt(i, this.#prefixLength);
  }

  /**
   * Initializes this index by copying `count` words from the index `from`, starting at `first`. A word is the four
   * bytes of a key that follow the keys' common prefix. The words are recomputed only if the keys in `list` have a much
   * longer common prefix.
   */
  takePart(from: KeyWords, first: number, list: KeyList, count: number): void {
    const sample = list.keyAt(0).slice();
    if (commonLength(sample, list.keyAt(count - 1)) >= from.#prefixLength + worthwhileBytes)
      return this.take(list, count);
    this.#sample = sample;
    this.#prefixLength = from.#prefixLength;
    this.#words.set(from.#words.subarray(first, first + count));
  }

  /** Returns the number of keys in the list that are less than `key`. */
  position(key: Uint8Array, list: KeyList, count: number): number {
    const prefixLength = this.#prefixLength;
    const sample = this.#sample;
    for (let i = 0; i < prefixLength; i++) {
      if (i >= key.length) return 0;
      const difference = (key[i] as number) - (sample[i] as number);
      if (difference !== 0) return difference < 0 ? 0 : count;
    }
    const words = this.#words;
    const word = readKeyWord(key, prefixLength, key.length);
    let low = 0;
    let high = count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const found = words[middle] as number;
      if (found < word || (found === word && list.compareAt(middle, key) < 0)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #grow(): void {
    const larger = new Uint32Array(this.#words.length * 2);
    larger.set(this.#words);
    this.#words = larger;
  }
}

/**
 * Keys are searched by the four bytes that follow their common prefix. When a key list is split, a part may have a
 * longer common prefix than the whole list. If it is longer by at least this many bytes, `takePart` recomputes each
 * key's four bytes instead of copying them.
 */
const worthwhileBytes = 2;

/**
 * Returns the four bytes at `at` as one big-endian number, padded with zeros from `end` onward. If two keys are equal
 * before `at`, the smaller key never has the larger result.
 */
export function readKeyWord(bytes: Uint8Array, at: number, end: number): number {
  if (at + 4 <= end) {
    const high = ((bytes[at] as number) << 24) | ((bytes[at + 1] as number) << 16);
    return (high | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number)) >>> 0;
  }
  let word = 0;
  for (let i = 0; i < 4; i++) word = word * 256 + (at + i < end ? (bytes[at + i] as number) : 0);
  return word;
}
