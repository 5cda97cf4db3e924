/**
 * An in-memory state database. Its "disk" is a list of batches, so a test or a simulator can remove batches that a real
 * database might lose, and then reopen it.
 */
import { OperatingError } from '@flotilla/base';
import { bytesToText, compareBytes } from '../../encoding/bytes.ts';
import { stateDamaged } from '../format/rows.ts';
import type { OpenDatabase, Row, RowChange, StateDatabase } from './state-database.ts';

interface StoredBatch {
  readonly changes: readonly RowChange[];
  readonly sync: boolean;
}

/** A set of in-memory state databases that stands in for a machine's disk. */
export interface MemoryDatabases {
  readonly open: OpenDatabase;
  /** The batches of each database, by directory. A test may modify them while the database is closed. */
  readonly batches: Map<string, StoredBatch[]>;
  /** Copies the database in directory `from` to directory `to`. */
  copy(from: string, to: string): void;
  /** Returns the total size of an open database's rows, in bytes. */
  sizeOf(directory: string): number;
}

/**
 * Creates an empty set of in-memory state databases.
 * @param options.keepsBatches whether to keep every batch, so that individual batches can be discarded later. If false,
 *   a database's memory use depends only on its current rows.
 */
export function createMemoryDatabases({ keepsBatches = true } = {}): MemoryDatabases {
  const batches = new Map<string, StoredBatch[]>();
  const openRows = new Map<string, ReadonlyMap<string, Row>>();
  return {
    batches,
    sizeOf(directory) {
      let bytes = 0;
      for (const { key, value } of openRows.get(directory)?.values() ?? []) bytes += key.length + value.length;
      return bytes;
    },
    copy(from, to) {
      const rows = openRows.get(from);
      const whole = rows && !keepsBatches ? [{ changes: [...rows.values()], sync: true }] : batches.get(from);
      batches.set(to, [...(whole ?? [])]);
    },
    async open({ directory, createIfMissing }) {
      await Promise.resolve();
      if (openRows.has(directory)) {
        throw new OperatingError('STATE_LOCKED', `${directory} is in use by another process: stop it first`);
      }
      let stored = batches.get(directory);
      if (!stored && !createIfMissing) throw stateDamaged(`${directory} cannot be opened (there is no database)`);
      if (!stored) batches.set(directory, (stored = []));
      const rows = new Map<string, Row>();
      for (const { changes } of stored) applyChanges(rows, changes);
      openRows.set(directory, rows);
      const kept = keepsBatches ? stored : undefined;
      return openBatches(kept, rows, () => {
        openRows.delete(directory);
        if (!keepsBatches) batches.set(directory, [{ changes: [...rows.values()], sync: true }]);
      });
    },
  };
}

/**
 * Returns an open in-memory database over the given rows.
 * @param stored the list to which each batch is appended, or undefined to keep only the rows
 */
function openBatches(stored: StoredBatch[] | undefined, rows: Map<string, Row>, onClose: () => void): StateDatabase {
  let isOpen = true;
  const mustBeOpen = (): void => {
    if (!isOpen) throw stateDamaged('the database is not open');
  };
  return {
    get(key) {
      mustBeOpen();
      return rows.get(bytesToText(key))?.value;
    },
    async batch(changes, { sync }) {
      mustBeOpen();
      const copies = changes.map(({ key, value }) => ({
        key: Uint8Array.from(key),
        value: value && Uint8Array.from(value),
      }));
      stored?.push({ changes: copies, sync });
      applyChanges(rows, copies);
      await Promise.resolve();
    },
    snapshot() {
      mustBeOpen();
      const frozen = new Map(rows);
      return {
        get: (key) => frozen.get(bytesToText(key))?.value,
        async *rows() {
          await Promise.resolve();
          yield* [...frozen.values()].sort((a, b) => compareBytes(a.key, b.key));
        },
        close: () => Promise.resolve(),
      };
    },
    compact: () => Promise.resolve(),
    close() {
      isOpen = false;
      onClose();
      return Promise.resolve();
    },
  };
}

function applyChanges(rows: Map<string, Row>, changes: readonly RowChange[]): void {
  for (const { key, value } of changes) {
    if (value) rows.set(bytesToText(key), { key, value });
    else rows.delete(bytesToText(key));
  }
}
