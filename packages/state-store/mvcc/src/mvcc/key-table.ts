/**
 * The key table has one row of numbers per key: the location of the key's newest version, and its most frequently used
 * fields. No JavaScript object is allocated per key, and a row fits in one or two cache lines. A row's number is reused
 * once the key has also been compacted out of the history.
 *
 * A row's bytes are its newest version, encoded as `mvccpb.KeyValue`. A tombstone is also a version (version 0), and
 * keeps the row until it is compacted. An evicted row keeps its bytes only up to the end of the key, and the complete
 * version is read from the history.
 */
import { assert } from '@flotilla/base';
import { lastingBytes } from '../encoding/bytes.ts';
import { keyOffset } from './key-value.ts';
import { readKeyWord } from './key-words.ts';
import { type Handle, Slabs } from './slabs.ts';

/** The number of a key's row in the key table. */
export type KeyId = number;

const initialRows = 1024;

/**
 * The size of a row in doubles: three doubles for the revisions and the version, followed by space for eight 32-bit
 * integers.
 */
const doublesPerRow = 7;
const wordsPerRow = doublesPerRow * 2;
const doubleAt = { modRevision: 0, createRevision: 1, version: 2 } as const;
const wordAt = {
  handle: 6,
  length: 7,
  keyLength: 8,
  sub: 9,
  leaseSlot: 10,
  olderHandle: 11,
  olderCount: 12,
  versionLength: 13,
} as const;

/**
 * The new version of a key after a put or delete: the location of its encoded bytes within a larger buffer, and the
 * fields to store in its row of the key table.
 */
export interface NewVersion {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly keyLength: number;
  readonly createRevision: number;
  readonly modRevision: number;
  /** The key's version number, or 0 for a tombstone. */
  readonly version: number;
  /** The sub revision, which is the position of this change within its main revision. */
  readonly sub: number;
  readonly leaseSlot: number;
}

export class KeyTable {
  readonly slabs = new Slabs();
  #rowCount = 0;
  #valueBytes = 0;
  readonly #freeIds: KeyId[] = [];
  /** The storage of all rows. `#words` is a view of the same memory as 32-bit integers. */
  #doubles = new Float64Array(initialRows * doublesPerRow);
  #words = new Uint32Array(this.#doubles.buffer);

  /** The number of rows allocated so far, including free ones. Every key ID is less than this number. */
  get rowCount(): number {
    return this.#rowCount;
  }

  /** The sum of {@link valueLength} over all rows. */
  get valueBytes(): number {
    return this.#valueBytes;
  }

  modRevision(id: KeyId): number {
    return this.#doubles[id * doublesPerRow + doubleAt.modRevision] as number;
  }

  sub(id: KeyId): number {
    return this.#words[id * wordsPerRow + wordAt.sub] as number;
  }

  createRevision(id: KeyId): number {
    return this.#doubles[id * doublesPerRow + doubleAt.createRevision] as number;
  }

  /** Returns the key's version number, or 0 if the key is deleted. */
  version(id: KeyId): number {
    return this.#doubles[id * doublesPerRow + doubleAt.version] as number;
  }

  isLive(id: KeyId): boolean {
    return this.#doubles[id * doublesPerRow + doubleAt.version] !== 0;
  }

  /** Returns the lease table slot of the key's lease, or 0 if the key has no lease. */
  leaseSlot(id: KeyId): number {
    return this.#words[id * wordsPerRow + wordAt.leaseSlot] as number;
  }

  /** Sets the lease slot of a key. This is needed during a restore, when keys are loaded before their leases. */
  setLeaseSlot(id: KeyId, slot: number): void {
    this.#words[id * wordsPerRow + wordAt.leaseSlot] = slot;
  }

  /** Returns the slab handle of the key's list of superseded versions. See `superseded.ts`. */
  olderHandle(id: KeyId): Handle {
    return this.#words[id * wordsPerRow + wordAt.olderHandle] as Handle;
  }

  olderCount(id: KeyId): number {
    return this.#words[id * wordsPerRow + wordAt.olderCount] as number;
  }

  setOlder(id: KeyId, older: { readonly handle: Handle; readonly count: number }): void {
    const row = id * wordsPerRow;
    this.#words[row + wordAt.olderHandle] = older.handle;
    this.#words[row + wordAt.olderCount] = older.count;
  }

  /** Adds a row for a new key and returns its ID. */
  add(newest: NewVersion): KeyId {
    const id = this.#freeIds.pop() ?? this.#rowCount++;
    if (id * doublesPerRow >= this.#doubles.length) this.#grow();
    this.#words[id * wordsPerRow + wordAt.olderCount] = 0;
    this.#place(id, newest);
    return id;
  }

  /**
   * Replaces the key's newest version and frees the old bytes. The caller must first save whatever it needs from the
   * old version.
   */
  replace(id: KeyId, newest: NewVersion): void {
    this.#free(id);
    this.#place(id, newest);
  }

  remove(id: KeyId): void {
    assert(this.olderCount(id) === 0, 'a key with superseded versions is removed');
    this.#free(id);
    this.#freeIds.push(id);
  }

  /** Evicts the newest version's value from memory, keeping only the key. */
  evict(id: KeyId): void {
    const kept = this.newestBytes(id).subarray(0, this.newestLength(id) - this.valueLength(id));
    const handle = this.#copy(kept);
    this.#free(id);
    this.#words[id * wordsPerRow + wordAt.handle] = handle;
    this.#words[id * wordsPerRow + wordAt.length] = kept.length;
  }

  /**
   * Returns how many bytes follow the key in the in-memory encoding of the key's newest version. This is 0 only if the
   * version has been evicted from memory, because every version encodes at least a revision.
   */
  valueLength(id: KeyId): number {
    const keyLength = this.keyLength(id);
    return this.newestLength(id) - keyOffset(keyLength) - keyLength;
  }

  /** Returns the length of the newest version's encoded bytes in memory. */
  newestLength(id: KeyId): number {
    return this.#words[id * wordsPerRow + wordAt.length] as number;
  }

  /** Returns the length of the newest version's encoded bytes, even if its value has been evicted. */
  versionLength(id: KeyId): number {
    return this.#words[id * wordsPerRow + wordAt.versionLength] as number;
  }

  /** Returns the newest version's encoded bytes, as a view that is valid until the table next changes. */
  newestBytes(id: KeyId): Uint8Array {
    const handle = this.#handle(id);
    const offset = this.slabs.offsetOf(handle);
    return this.slabs.bytesOf(handle).subarray(offset, offset + this.newestLength(id));
  }

  /** Like {@link newestBytes}, but the bytes of a version longer than `lastingBytes` never change. */
  lendNewest(id: KeyId): Uint8Array {
    const bytes = this.newestBytes(id);
    if (bytes.length > lastingBytes) this.slabs.lend(this.#handle(id));
    return bytes;
  }

  keyLength(id: KeyId): number {
    return this.#words[id * wordsPerRow + wordAt.keyLength] as number;
  }

  /** Returns the key's bytes, as a view that is valid until the table next changes. */
  key(id: KeyId): Uint8Array {
    const handle = this.#handle(id);
    const length = this.keyLength(id);
    const offset = this.slabs.offsetOf(handle) + keyOffset(length);
    return this.slabs.bytesOf(handle).subarray(offset, offset + length);
  }

  /**
   * Returns the buffer that contains the key's newest version, including the key. The buffer also contains versions of
   * other keys.
   */
  memoryOf(id: KeyId): Uint8Array {
    return this.slabs.bytesOf(this.#handle(id));
  }

  /** Returns the offset of the newest version in the buffer that `memoryOf` returns. */
  versionStart(id: KeyId): number {
    return this.slabs.offsetOf(this.#handle(id));
  }

  /** Returns the offset of the key in the buffer that `memoryOf` returns. */
  keyStart(id: KeyId): number {
    return this.slabs.offsetOf(this.#handle(id)) + keyOffset(this.keyLength(id));
  }

  /** Returns four bytes of the key, starting at `from`, as one number. See {@link readKeyWord}. */
  keyWord(id: KeyId, from: number): number {
    const start = this.keyStart(id);
    return readKeyWord(this.memoryOf(id), start + from, start + this.keyLength(id));
  }

  /** Compares the row's key with `other`. Returns a negative number, 0 or a positive number. */
  compareKey(id: KeyId, other: Uint8Array): number {
    const handle = this.#handle(id);
    const length = this.keyLength(id);
    const bytes = this.slabs.bytesOf(handle);
    const offset = this.slabs.offsetOf(handle) + keyOffset(length);
    const shorter = Math.min(length, other.length);
    for (let i = 0; i < shorter; i++) {
      const difference = (bytes[offset + i] as number) - (other[i] as number);
      if (difference !== 0) return difference;
    }
    return length - other.length;
  }

  /** Compares the keys of two rows. */
  compareKeys(a: KeyId, b: KeyId): number {
    const [left, right] = [this.memoryOf(a), this.memoryOf(b)];
    const [leftStart, rightStart] = [this.keyStart(a), this.keyStart(b)];
    const shorter = Math.min(this.keyLength(a), this.keyLength(b));
    for (let i = 0; i < shorter; i++) {
      const difference = (left[leftStart + i] as number) - (right[rightStart + i] as number);
      if (difference !== 0) return difference;
    }
    return this.keyLength(a) - this.keyLength(b);
  }

  #handle(id: KeyId): Handle {
    return this.#words[id * wordsPerRow + wordAt.handle] as Handle;
  }

  #place(id: KeyId, newest: NewVersion): void {
    const { start, end } = newest;
    const handle = this.#copy(newest.bytes.subarray(start, end));
    const doubles = id * doublesPerRow;
    this.#doubles[doubles + doubleAt.modRevision] = newest.modRevision;
    this.#doubles[doubles + doubleAt.createRevision] = newest.createRevision;
    this.#doubles[doubles + doubleAt.version] = newest.version;
    const words = id * wordsPerRow;
    this.#words[words + wordAt.handle] = handle;
    this.#words[words + wordAt.length] = end - start;
    this.#words[words + wordAt.versionLength] = end - start;
    this.#words[words + wordAt.keyLength] = newest.keyLength;
    this.#words[words + wordAt.sub] = newest.sub;
    this.#words[words + wordAt.leaseSlot] = newest.leaseSlot;
    this.#valueBytes += this.valueLength(id);
  }

  #copy(bytes: Uint8Array): Handle {
    const handle = this.slabs.allocate(bytes.length);
    this.slabs.bytesOf(handle).set(bytes, this.slabs.offsetOf(handle));
    return handle;
  }

  #free(id: KeyId): void {
    this.#valueBytes -= this.valueLength(id);
    this.slabs.free(this.#handle(id));
  }

  #grow(): void {
    const larger = new Float64Array(this.#doubles.length * 2);
    larger.set(this.#doubles);
    this.#doubles = larger;
    this.#words = new Uint32Array(larger.buffer);
  }
}
