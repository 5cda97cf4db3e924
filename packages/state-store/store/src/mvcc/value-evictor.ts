/**
 * Bounds the memory of the newest values. The history has every version too, so beyond the bound a row gives up its value, which is then
 * read from its page as an older version would be. No answer depends on what is evicted.
 *
 * A hand goes round the rows, a few steps for each write, so the keys that were created first go first. A write brings its key back.
 */
import type { KeyId, KeyTable } from './key-table.ts';

/** Smaller values stay: they gain little, and locks and elections compare theirs in every transaction. */
const smallValueBytes = 128;
/** The rows that a write may pass: this many, and one for as many of its bytes. */
const stride = 16;

export class ValueEvictor {
  readonly #table: KeyTable;
  readonly #maxBytes: number;
  #hand: KeyId = 0;

  constructor(table: KeyTable, maxBytes: number) {
    this.#table = table;
    this.#maxBytes = maxBytes;
  }

  /** Called after a write of this size. */
  makeRoom(writtenBytes: number): void {
    const table = this.#table;
    const keptBytes = Math.min(smallValueBytes, this.#maxBytes);
    for (let steps = stride + writtenBytes / stride; steps > 0 && table.valueBytes > this.#maxBytes; steps--) {
      const id = (this.#hand = (this.#hand + 1) % table.rowCount);
      // A free row was a tombstone last, so it is not live.
      if (table.isLive(id) && table.valueLength(id) > keptBytes) table.evict(id);
    }
  }
}
