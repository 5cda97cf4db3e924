/**
 * A thin wrapper around LevelDB with the features that the state database needs: reads by key, batches and snapshots.
 */
import { existsSync } from 'node:fs';
import { link, mkdtemp } from 'node:fs/promises';
import { join } from 'node:path';
import { Level } from 'level';
import { OperatingError, assert, errorCodeOf, errorMessageOf, removeOwnTree, syncDirectory } from '@flotilla/base';
import { checkTables } from '../leveldb-files/check-tables.ts';
import { diskFull, stateSpentError, isDiskFullMessage } from './disk-full.ts';
import { LevelLogs } from './level-logs.ts';
import { stateDamaged, stateLocked } from '../format/rows.ts';
import type {
  OpenDatabaseOptions,
  Row,
  RowChange,
  StateDatabase,
  StateSnapshot,
  SyncOptions,
} from './state-database.ts';

/** `firstKey` and `lastKey` sort before and after the key of every row, so together they cover the whole database. */
const firstKey = Buffer.of(0);
const lastKey = Buffer.of(255);
const encoding = { keyEncoding: 'view', valueEncoding: 'view' } as const;
/**
 * The iterator options for scanning rows, most of which are history pages of about 16 KiB. One read fetches up to
 * `highWaterMarkBytes`.
 */
const scan = { ...encoding, fillCache: false, highWaterMarkBytes: 1024 * 1024 } as const;
const rowsPerRead = 1024;

/**
 * LevelDB's tuning options, based on measurements with a million keys
 * (docs/internals/decisions/store-history-in-pages.md). Open files are memory-mapped, so `maxOpenFiles` limits that
 * memory. The block cache can be small, because the history has its own page cache.
 */
const tuning = { writeBufferSize: 8 * 1024 * 1024, cacheSize: 1024 * 1024, maxOpenFiles: 74 } as const;

/** The half-open range of row keys from `gte` (inclusive) to `lt` (exclusive). */
export interface KeyRange {
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
}

export interface LevelSnapshot extends Omit<StateSnapshot, 'rows'> {
  /**
   * Yields the rows of a range in key order, several at a time. The next rows are read ahead while the caller processes
   * the current ones.
   */
  rows(range: KeyRange): AsyncGenerator<readonly Row[], void>;
}

export interface LevelDatabase extends Omit<StateDatabase, 'snapshot'> {
  snapshot(): LevelSnapshot;
}

/**
 * Verifies the table files of a LevelDB database and opens it.
 * @throws OperatingError `STATE_LOCKED` if another process has the database open, `STATE_DISK_FULL` if the disk is
 *   full, or `STATE_DAMAGED` if it cannot be opened or a table is corrupt
 */
export async function openLevelDatabase(options: OpenDatabaseOptions & SyncOptions): Promise<LevelDatabase> {
  const { directory, createIfMissing, syncs = true } = options;
  // LevelDB's table files are verified on every open. That includes the copy of a database that is made to recover from
  // a full disk, because the copy links to the same table files, which may be very old.
  await checkTables(directory);
  // Constructing `Level` also starts opening the database, in the next iteration of the event loop.
  const level = new Level<Uint8Array, Uint8Array>(directory, { ...encoding, ...tuning, createIfMissing });
  try {
    await level.open();
  } catch (error) {
    throw openFailure(directory, error);
  }
  try {
    // The directory is synced because LevelDB renames its CURRENT file when it opens, and does not make the rename
    // durable itself.
    if (syncs) await syncDirectory(directory);
  } catch (error) {
    await level.close();
    throw error;
  }
  const logs = new LevelLogs(directory);
  let failure: unknown;
  return {
    get: (key) => readOrReject(directory, () => level.getSync(key)),
    async batch(changes, { sync }) {
      // All writes after a failed write are rejected, because at its next start LevelDB silently drops everything that
      // follows a partial record.
      if (failure !== undefined) throw failure as Error;
      try {
        await level.batch(changes.map(operationOf), { sync: sync && syncs });
        if (syncs) await logs.written({ sync });
      } catch (error) {
        throw (failure = isDiskFullMessage(errorMessageOf(error)) ? stateSpentError(directory, error) : error) as Error;
      }
    },
    snapshot: () => snapshotOf(level, directory),
    compact: () => compactRange(level),
    close: () => level.close(),
  };
}

/**
 * Checks that no other process has a database open, without opening it: LevelDB can abort on damaged files, and it
 * rewrites them. An empty database is opened in its place, with a hard link to the same lock file.
 * @throws OperatingError `STATE_LOCKED` if another process has the database open
 */
export async function rejectIfLocked(directory: string): Promise<void> {
  if (!existsSync(join(directory, 'LOCK'))) return;
  const probe = await mkdtemp(join(directory, 'lock-probe-'));
  try {
    await link(join(directory, 'LOCK'), join(probe, 'LOCK'));
    const level = new Level(probe);
    await level.open().catch((error: unknown) => Promise.reject(openFailure(directory, error)));
    await level.close();
  } finally {
    await removeOwnTree(probe);
  }
}

/**
 * Calls LevelDB's `compactRange` on the whole database. The type definitions of `level` omit this method, because
 * browsers lack it.
 */
async function compactRange(level: object): Promise<void> {
  assert('compactRange' in level && typeof level.compactRange === 'function', 'level runs on LevelDB');
  await level.compactRange(firstKey, lastKey, encoding);
}

function operationOf({ key, value }: RowChange) {
  return value ? { type: 'put' as const, key, value } : { type: 'del' as const, key };
}

function snapshotOf(level: Level<Uint8Array, Uint8Array>, directory: string): LevelSnapshot {
  const snapshot = level.snapshot();
  async function* rows(range: KeyRange): AsyncGenerator<readonly Row[], void> {
    const iterator = level.iterator({ ...scan, ...range, snapshot });
    const read = (): Promise<Result> => iterator.nextv(rowsPerRead).then(toEntries, toError);
    try {
      for (let next = read(); ;) {
        const result = await next;
        if ('error' in result) throw result.error;
        if (result.entries.length === 0) return;
        next = read();
        yield result.entries.map(([key, value]) => ({ key, value }));
      }
    } catch (error) {
      throw readFailure(directory, error);
    } finally {
      await iterator.close();
    }
  }
  return {
    get: (key) => readOrReject(directory, () => level.getSync(key, { ...encoding, snapshot })),
    rows,
    close: () => snapshot.close(),
  };
}

/** The result of a read-ahead. An error is stored as a value, because the read may fail before anything awaits it. */
type Result = { readonly entries: [Uint8Array, Uint8Array][] } | { readonly error: unknown };

const toEntries = (entries: [Uint8Array, Uint8Array][]): Result => ({ entries });
const toError = (error: unknown): Result => ({ error });

function readOrReject<T>(directory: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw readFailure(directory, error);
  }
}

/** Wraps a LevelDB read error in a `STATE_DAMAGED` error. */
function readFailure(directory: string, error: unknown): OperatingError {
  return stateDamaged(`${directory} cannot be read (${errorMessageOf(error)})`, error);
}

function openFailure(directory: string, error: unknown): OperatingError {
  const cause = error instanceof Error ? error.cause : undefined;
  if (errorCodeOf(cause) === 'LEVEL_LOCKED') return stateLocked(directory, cause);
  if (isDiskFullMessage(errorMessageOf(cause))) return diskFull(directory, error);
  return stateDamaged(`${directory} cannot be opened (${errorMessageOf(cause ?? error)})`, error);
}
