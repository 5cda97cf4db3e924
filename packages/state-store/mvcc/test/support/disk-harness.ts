/**
 * Helpers for testing the on-disk database: they generate large values, read a database's content, and copy its files
 * as a crash would leave them.
 */
import { cpSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type OpenDiskDatabaseOptions, type RowChange, type StateDatabase, openDiskDatabase } from '@flotilla/mvcc';

/** The size of a large test value, in bytes. Such values go to a value file if a batch has at least two of them. */
export const valueBytes = 40_000;
/** The size limit of a value file in tests. It is small, so that a test creates several files. */
export const fileBytes = 512 * 1024;

export function openOn(directory: string, more: Partial<OpenDiskDatabaseOptions> = {}): Promise<StateDatabase> {
  return openDiskDatabase({ directory, createIfMissing: true, fileBytes, ...more });
}

/** Returns a large value that consists of `name|` repeated, so that every part of it identifies the key and version. */
export function largeValue(name: string, length = valueBytes): Uint8Array {
  return Buffer.alloc(length, `${name}|`);
}

/**
 * Returns row changes that put a large value for each key. The argument maps each key to the version number for its
 * value.
 */
export function puts(versions: Readonly<Record<string, number>>): RowChange[] {
  return Object.entries(versions).map(([name, version]) => ({
    key: Buffer.from(name),
    value: largeValue(`${name}@${version}`),
  }));
}

export function deletion(name: string): RowChange {
  return { key: Buffer.from(name), value: undefined };
}

/**
 * Reads all rows of a database, and returns a label for each key: the name that a large value repeats, or a small
 * value's text. A corrupt large value is labeled `broken`.
 */
export async function readDatabaseContent(database: StateDatabase): Promise<Record<string, string>> {
  const snapshot = database.snapshot();
  const content: Record<string, string> = {};
  for await (const { key, value } of snapshot.rows()) content[Buffer.from(key).toString()] = describe(value);
  await snapshot.close();
  return content;
}

export function describe(value: Uint8Array | undefined): string {
  if (!value) return 'absent';
  const text = Buffer.from(value).toString();
  const name = text.includes('|') ? text.slice(0, text.indexOf('|')) : text;
  return name === text || Buffer.compare(value, largeValue(name, value.length)) === 0 ? name : 'broken';
}

/** Returns the paths of a database's value files, sorted by file number. */
export function listValueFiles(directory: string): string[] {
  const folder = join(directory, 'values');
  return filesIn(folder).map((name) => join(folder, name));
}

function filesIn(folder: string): string[] {
  try {
    return readdirSync(folder).sort();
  } catch {
    // The folder does not exist until the first batch with large values is written.
    return [];
  }
}

export function sumValueFileBytes(directory: string): number {
  return listValueFiles(directory).reduce((sum, path) => sum + statSync(path).size, 0);
}

/**
 * Copies a database's files as they are now, which is what a process killed at this moment would leave. Returns the
 * target path.
 */
export function copyCrashImage(directory: string, target: string): string {
  cpSync(directory, target, { recursive: true });
  return target;
}
