/** Reads LevelDB table files into memory. The next table is read while the caller processes the current one. */
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import { noBytes } from '../../encoding/bytes.ts';
import { stateDamaged } from '../format/rows.ts';
import type { LiveTable } from './manifest.ts';

interface TableFile {
  readonly path: string;
  readonly bytes: Buffer;
}

/** The result of a read-ahead. An error is stored as a value, because the read may fail before anything awaits it. */
type Result = { readonly table: TableFile } | { readonly error: unknown };

/**
 * Yields the contents of the given tables in order. Two buffers are used alternately, so the caller must finish with a
 * table before requesting the next. The buffers rarely need to grow, because most tables are about two megabytes.
 * @throws OperatingError `STATE_DAMAGED` if a table file is missing, too short or unreadable
 */
export async function* readTables(directory: string, tables: readonly LiveTable[]): AsyncGenerator<TableFile, void> {
  let memory: Buffer = Buffer.from(noBytes);
  let otherMemory = memory;
  const start = (table: LiveTable): Promise<Result> => {
    [memory, otherMemory] = [otherMemory, memory];
    if (memory.length < table.bytes) memory = Buffer.allocUnsafeSlow(table.bytes);
    const path = join(directory, `${String(table.number).padStart(6, '0')}.ldb`);
    return readInto(memory.subarray(0, table.bytes), path).then(toTable, toError);
  };
  let underWay: Promise<Result> | undefined;
  try {
    for (const table of [...tables, undefined]) {
      const before = underWay;
      const result = await before;
      underWay = table && start(table);
      if (result) yield tableOf(result);
    }
  } finally {
    // Wait for the read-ahead, because it is still writing to its buffer and must close its file.
    await underWay;
  }
}

const toTable = (table: TableFile): Result => ({ table });
const toError = (error: unknown): Result => ({ error });

function tableOf(result: Result): TableFile {
  if ('error' in result) throw result.error;
  return result.table;
}

/**
 * Fills `bytes` from the start of a table file. The file may be longer than the table, because LevelDB ignores any
 * bytes after it.
 */
async function readInto(bytes: Buffer, path: string): Promise<TableFile> {
  try {
    const file = await open(path, 'r');
    try {
      await fill(bytes, file, path);
    } finally {
      await file.close();
    }
    return { path, bytes };
  } catch (error) {
    throw unreadableFileError(path, error);
  }
}

async function fill(bytes: Buffer, file: FileHandle, path: string): Promise<void> {
  for (let done = 0; done < bytes.length;) {
    const { bytesRead } = await file.read(bytes, done, bytes.length - done, done);
    if (bytesRead === 0) throw stateDamaged(`${path} ends at offset ${done}, not at ${bytes.length}`);
    done += bytesRead;
  }
}

/** Returns the error to throw when a file cannot be read. */
export function unreadableFileError(path: string, error: unknown): unknown {
  if (errorCodeOf(error) === 'STATE_DAMAGED') return error;
  if (errorCodeOf(error) === 'ENOENT') return stateDamaged(`${path} is missing`, error);
  return stateDamaged(`${path} cannot be read (${errorMessageOf(error)})`, error);
}
