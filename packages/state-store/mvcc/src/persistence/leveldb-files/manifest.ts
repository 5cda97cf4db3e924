/**
 * Finds the live tables of a LevelDB database by replaying its manifest, which is a log of edits that add and remove
 * tables. A table is live if it was added and not removed. Any other table in the directory is unfinished or waiting to
 * be deleted.
 */
import { FieldReader } from './field-reader.ts';
import { type LevelFile, damagedAt } from './level-file.ts';
import { logRecords } from './log-records.ts';

export interface LiveTable {
  readonly number: number;
  readonly bytes: number;
}

/** The tags of the fields in a manifest edit (LevelDB's VersionEdit). */
const comparator = 1;
const logNumber = 2;
const nextFileNumber = 3;
const lastSequence = 4;
const compactPointer = 5;
const deletedTable = 6;
const newTable = 7;
const previousLogNumber = 9;

/**
 * Returns the live tables, sorted by file number.
 * @throws OperatingError `STATE_DAMAGED` if the manifest is corrupt
 */
export function liveTables(manifest: LevelFile): readonly LiveTable[] {
  /**
   * The live tables, keyed by `level/number`. The level is part of the key because an edit may move a table to the next
   * level.
   */
  const live = new Map<string, LiveTable>();
  for (const { offset, content } of logRecords(manifest)) {
    const reader = new FieldReader(content);
    while (!reader.isAtEnd) applyField(reader, live);
    if (reader.isOdd) throw damagedAt(manifest, offset, 'unknown field in a manifest record');
  }
  return [...live.values()].sort((a, b) => a.number - b.number);
}

/**
 * Reads one field of a manifest edit and applies it to `live`. Applying fields in order is correct, because an edit
 * lists removed tables before added ones.
 */
function applyField(reader: FieldReader, live: Map<string, LiveTable>): void {
  const field = reader.number();
  switch (field) {
    case comparator:
      reader.text();
      break;
    case logNumber:
    case nextFileNumber:
    case lastSequence:
    case previousLogNumber:
      reader.number();
      break;
    case compactPointer:
      reader.number();
      reader.text();
      break;
    case deletedTable:
      live.delete(placeOf(reader.number(), reader.number()));
      break;
    case newTable: {
      const level = reader.number();
      const table = { number: reader.number(), bytes: reader.number() };
      // Skip the table's smallest and largest key.
      reader.text();
      reader.text();
      if (!reader.isOdd) live.set(placeOf(level, table.number), table);
      break;
    }
    default:
      reader.isOdd = true;
  }
}

function placeOf(level: number, number: number): string {
  return `${level}/${number}`;
}
