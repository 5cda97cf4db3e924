/** Merges two sorted runs of rows. */
import { compareBytes } from '../../encoding/bytes.ts';
import { stateDamaged } from '../format/rows.ts';
import type { Row } from './state-database.ts';

type Rows = AsyncGenerator<readonly Row[], void>;

/** All rows of two runs, by key. @param runs each by key. @throws OperatingError `STATE_DAMAGED` when both have a row. */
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

/** Negative: `one` comes first. Positive: `other` comes first. 0: neither has a row left. */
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

  /** The row that is next; undefined at the end. */
  get row(): Row | undefined {
    return this.#piece[this.#next];
  }

  /** Moves to the next buffered row. Returns false when the buffer is used up. */
  step(): boolean {
    return ++this.#next < this.#piece.length;
  }

  /** Fetches more rows, unless the run has ended. */
  async refill(): Promise<void> {
    const { value, done } = await this.#rows.next();
    this.#piece = done === true ? [] : value;
    this.#next = 0;
  }
}
