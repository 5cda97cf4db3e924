/** Merges two streams of database rows that are each sorted by key. */
import { compareBytes } from '../../encoding/bytes.ts';
import { stateDamaged } from '../format/rows.ts';
import type { Row } from './state-database.ts';

type Rows = AsyncGenerator<readonly Row[], void>;

/**
 * Yields the rows of both streams in key order. Each stream must be sorted by key.
 * @throws OperatingError `STATE_DAMAGED` if both streams contain the same key
 */
export async function* mergeRows(one: Rows, other: Rows): AsyncGenerator<Row, void> {
  const [a, b] = [new Run(one), new Run(other)];
  try {
    await Promise.all([a.refill(), b.refill()]);
    for (;;) {
      const order = orderOf(a.row, b.row);
      if (order === 0) return;
      const next = order < 0 ? a : b;
      yield next.row as Row;
      if (!next.step()) await next.refill();
    }
  } finally {
    await Promise.all([one.return(), other.return()]);
  }
}

/**
 * Compares the next rows of two streams. Returns a negative number if `one` comes first, a positive number if `other`
 * does, and 0 if both streams have ended.
 */
function orderOf(one: Row | undefined, other: Row | undefined): number {
  if (!one) return other ? 1 : 0;
  if (!other) return -1;
  const order = compareBytes(one.key, other.key);
  if (order === 0) throw stateDamaged(`row ${Buffer.from(one.key).toString('hex')} is duplicated`);
  return order;
}

class Run {
  readonly #rows: Rows;
  #piece: readonly Row[] = [];
  #next = 0;

  constructor(rows: Rows) {
    this.#rows = rows;
  }

  /** The next row of the stream, or undefined if the stream has ended. */
  get row(): Row | undefined {
    return this.#piece[this.#next];
  }

  /** Moves to the next buffered row. Returns false when the buffer is used up. */
  step(): boolean {
    return ++this.#next < this.#piece.length;
  }

  /** Fetches the next rows of the stream into the buffer. The buffer is empty once the stream has ended. */
  async refill(): Promise<void> {
    const { value, done } = await this.#rows.next();
    this.#piece = done === true ? [] : value;
    this.#next = 0;
  }
}
