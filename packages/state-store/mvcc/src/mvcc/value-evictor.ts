/**
 * Limits the memory used by the newest values of keys. The history also has every version, so above the limit a row's
 * value is evicted and later read from its history page, like an older version. Eviction never changes a response.
 *
 * A clock hand cycles through the rows and advances a few steps per write, so the oldest keys are evicted first.
 * Writing to an evicted key brings its value back into memory.
 */
import type { KeyId, KeyTable } from './key-table.ts';

/**
 * Values up to this many bytes are not evicted. Evicting them would save little, and locks and elections compare their
 * values in every transaction.
 */
const smallValueBytes = 128;
/** Controls how many rows one write may scan for eviction: `stride` rows, plus one row per `stride` bytes written. */
const stride = 16;

export class ValueEvictor {
  readonly #table: KeyTable;
  readonly #maxBytes: number;
  #hand: KeyId = 0;

  constructor(table: KeyTable, maxBytes: number) {
    this.#table = table;
    this.#maxBytes = maxBytes;
  }

  /** Evicts values while the memory limit is exceeded. Call it after each write, with the size of that write. */
  makeRoom(writtenBytes: number): void {
    const table = this.#table;
    const keptBytes = Math.min(smallValueBytes, this.#maxBytes);
    for (let steps = stride + writtenBytes / stride; steps > 0 && table.valueBytes > this.#maxBytes; steps--) {
      const id = (this.#hand = (this.#hand + 1) % table.rowCount);
      // `isLive` is also false for unused rows of the table, because a row's last version before it is freed is always
      // a tombstone.
      if (table.isLive(id) && table.valueLength(id) > keptBytes) table.evict(id);
    }
  }
}
