/**
 * Verifies the checksum of every block in every live table of a LevelDB database before it is opened, and rejects the
 * database if a block is corrupt. This is needed because LevelDB reads blocks without verifying their checksums, and
 * the prebuilt binary from npm aborts the process on corrupt data. Its Node.js wrapper can change neither behavior.
 *
 * LevelDB does verify its manifest and its logs. The manifest is read here only because it lists the live tables. A
 * table that it does not list may be partly written, and LevelDB removes it.
 */
import { readFileSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCodeOf, tolerateAsync, yieldToEventLoop } from '@flotilla/base';
import { stateDamaged, stateLocked } from '../format/rows.ts';
import { type LevelFile, loadCodecs } from './level-file.ts';
import { liveTables } from './manifest.ts';
import { checkBlocks } from './table-blocks.ts';
import { readTables, unreadableFileError } from './table-reader.ts';

/**
 * The number of bytes to verify before yielding to the event loop, unless a single block is longer. That takes about
 * two milliseconds.
 */
const sliceBytes = 1024 * 1024;

/**
 * Verifies all live tables of the LevelDB database in `directory`. Does nothing if there is no database yet.
 * @throws OperatingError `STATE_DAMAGED`, with the file and offset, if a table is corrupt, or `STATE_LOCKED` if another
 *   process is writing to the database
 */
export async function checkTables(directory: string): Promise<void> {
  const current = readCurrent(directory);
  if (current === undefined) return;
  const path = join(directory, manifestNameIn(directory, current));
  let manifest: Buffer | undefined;
  try {
    manifest = await readWhole(path);
    const codecs = await loadCodecs();
    const tables = liveTables({ path, bytes: manifest, codecs });
    for await (const table of readTables(directory, tables)) await checkInSlices({ ...table, codecs });
  } catch (error) {
    // The error may be due to another process that has the database open and removes files. Such a process first
    // updates the manifest or CURRENT, so a change there means "locked" rather than "damaged".
    const isAtRest = readCurrent(directory) === current && (!manifest || (await sizeOf(path)) === manifest.length);
    throw isAtRest ? error : stateLocked(directory, error);
  }
}

async function checkInSlices(table: LevelFile): Promise<void> {
  let checked = 0;
  for (const length of checkBlocks(table)) {
    checked += length;
    if (checked < sliceBytes) continue;
    checked = 0;
    await yieldToEventLoop();
  }
}

/**
 * Returns the contents of LevelDB's CURRENT file, which is the manifest's name and a newline. Returns undefined if the
 * file does not exist.
 */
function readCurrent(directory: string): string | undefined {
  const path = join(directory, 'CURRENT');
  try {
    return readFileSync(path, 'latin1');
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw unreadableFileError(path, error);
  }
}

function manifestNameIn(directory: string, current: string): string {
  const name = /^(MANIFEST-\d+)\n$/.exec(current)?.[1];
  if (name === undefined) throw stateDamaged(`${join(directory, 'CURRENT')} cannot be read (it names no manifest)`);
  return name;
}

async function readWhole(path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw unreadableFileError(path, error);
  }
}

async function sizeOf(path: string): Promise<number | undefined> {
  return (await tolerateAsync(['ENOENT'], () => stat(path)))?.size;
}
