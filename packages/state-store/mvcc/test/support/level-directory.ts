/**
 * Helpers for testing the verification of LevelDB's files. They create databases with small multi-block tables, read
 * their rows, and corrupt copies of them.
 */
import { cpSync, existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { Level } from 'level';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import { type Row, openDiskDatabase } from '@flotilla/mvcc';

const encoding = { keyEncoding: 'utf8', valueEncoding: 'utf8' } as const;

/** Creates a temporary directory, on a RAM disk if there is one, because thousands of syncs are much faster there. */
export function memoryDirectory(t: Test): string {
  const directory = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'flotilla-level-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

export type TestLevel = Level & { compactRange(start: string, end: string): Promise<void> };

export async function openLevel(
  directory: string,
  { compression }: { readonly compression: boolean },
): Promise<TestLevel> {
  const level = new Level(directory, { ...encoding, compression, blockSize: 256 });
  await level.open();
  return level as TestLevel;
}

/** Compacts the whole database, so that everything in LevelDB's log is written to tables. */
export function compactAll(level: TestLevel): Promise<void> {
  return level.compactRange('', '~');
}

/** The result of opening a database directory: its rows as text, or the code and message of the error. */
type Opening = readonly string[] | { readonly code: string | undefined; readonly message: string };

export async function tryOpening(directory: string): Promise<Opening> {
  try {
    const database = await openDiskDatabase({ directory, createIfMissing: false, syncs: false });
    const snapshot = database.snapshot();
    const rows: string[] = [];
    try {
      for await (const row of snapshot.rows()) rows.push(formatRow(row));
    } finally {
      await snapshot.close();
      await database.close();
    }
    return rows;
  } catch (error) {
    return { code: errorCodeOf(error), message: errorMessageOf(error) };
  }
}

/**
 * Returns true if opening failed with a `STATE_DAMAGED` error whose message contains `words` and tells the user what to
 * do.
 */
export function isRejection(found: Opening, words: string): boolean {
  if (!('code' in found)) return false;
  return found.code === 'STATE_DAMAGED' && found.message.includes(words) && /Replace this member/.test(found.message);
}

function formatRow({ key, value }: Row): string {
  return `${Buffer.from(key).toString()}=${Buffer.from(value).toString()}`;
}

export function tablesIn(directory: string): readonly string[] {
  return readdirSync(directory)
    .filter((name) => name.endsWith('.ldb'))
    .sort();
}

export function manifestIn(directory: string): string {
  return readFileSync(join(directory, 'CURRENT'), 'latin1').trim();
}

/**
 * Returns a function that replaces one file in a copy of the database `from`, located at `to`, and tries to open that
 * copy. A copy that was rejected without being modified is reused for the next trial.
 */
export function createDamageTrials(from: string, to: string) {
  let isAsItWas = false;
  return async ({ name, bytes }: FileChange): Promise<Opening> => {
    if (isAsItWas) writeFileSync(join(to, name), bytes);
    else copyWith(from, to, { name, bytes });
    const found = await tryOpening(to);
    // An error that names a file offset comes from the file verification, which runs before LevelDB can modify any
    // file. The copy of the database can then be reused for the next trial.
    isAsItWas = 'code' in found && found.message.includes('offset');
    if (isAsItWas) cpSync(join(from, name), join(to, name));
    return found;
  };
}

export interface FileChange {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/** Copies the directory `from` to `to`, and replaces the contents of one file in the copy. */
export function copyWith(from: string, to: string, change: FileChange): void {
  rmSync(to, { recursive: true, force: true });
  cpSync(from, to, { recursive: true });
  writeFileSync(join(to, change.name), change.bytes);
}

export function flipped(bytes: Uint8Array, offset: number, mask: number): Buffer {
  const copy = Buffer.from(bytes);
  copy[offset] = (copy[offset] ?? 0) ^ mask;
  return copy;
}
