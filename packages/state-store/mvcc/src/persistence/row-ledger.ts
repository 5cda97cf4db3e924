/**
 * Tracks the expected content of the state database: the number of rows, their total size, and the sum of their
 * checksums. Every batch updates these totals. At startup, the rows that are read are compared with the stored totals,
 * which detects any row that silently disappeared, reappeared or changed.
 */
import { bytesToText } from '../encoding/bytes.ts';
import type { RowChange } from './database/state-database.ts';
import type { RowMemory } from './format/row-memory.ts';
import { type Head, sealRow } from './format/rows.ts';

interface LedgerRow {
  readonly checksum: number;
  readonly bytes: number;
}

export type RowTotals = Pick<Head, 'rowCount' | 'rowBytes' | 'digest'>;

export class RowLedger {
  readonly #rows = new Map<string, LedgerRow>();
  #bytes = 0;
  #digest = 0;

  get totals(): RowTotals {
    return { rowCount: this.#rows.size, rowBytes: this.#bytes, digest: this.#digest };
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Adds a row to the totals, replacing any earlier row with the same key. `row.bytes` is the size of its key and
   * value.
   */
  enter(key: Uint8Array, row: LedgerRow): void {
    const name = bytesToText(key);
    this.#strike(name);
    this.#rows.set(name, row);
    this.#bytes += row.bytes;
    this.#digest = (this.#digest + row.checksum) % 2 ** 52;
  }

  /**
   * Records a row in the ledger, and returns the change that stores it.
   * @param memory the buffer from which the stored value is allocated. See {@link sealRow}.
   */
  put(key: Uint8Array, content: Uint8Array, memory?: RowMemory): RowChange {
    const { value, checksum } = sealRow(key, content, memory);
    this.enter(key, { checksum, bytes: key.length + value.length });
    return { key, value };
  }

  /** Removes a row from the ledger, and returns the change that deletes it. */
  delete(key: Uint8Array): RowChange {
    this.#strike(bytesToText(key));
    return { key, value: undefined };
  }

  matches({ rowCount, rowBytes, digest }: RowTotals): boolean {
    return rowCount === this.#rows.size && rowBytes === this.#bytes && digest === this.#digest;
  }

  #strike(name: string): void {
    const row = this.#rows.get(name);
    if (!row) return;
    this.#rows.delete(name);
    this.#bytes -= row.bytes;
    this.#digest = (this.#digest - row.checksum + 2 ** 52) % 2 ** 52;
  }
}
