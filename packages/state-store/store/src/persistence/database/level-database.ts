/** LevelDB, as far as the state database needs it: rows by key, batches, snapshots. */
import { Level } from 'level';
import { OperatingError, assert, errorCodeOf, errorMessageOf, syncDirectory } from '@flotilla/base';
import { checkTables } from '../leveldb-files/check-tables.ts';
import { diskFull, stateSpentError, isDiskFullMessage } from './disk-full.ts';
import { stateDamaged, stateLocked } from '../format/rows.ts';
import type {
  OpenDatabaseOptions,
  Row,
  RowChange,
  StateDatabase,
  StateSnapshot,
  SyncOptions,
} from './state-database.ts';

/** Bounds that sort before and after the key of every row. */
const firstKey = Buffer.of(0);
const lastKey = Buffer.of(255);
const encoding = { keyEncoding: 'view', valueEncoding: 'view' } as const;
/** Rows are pages of about 16 KiB. One read fetches up to `highWaterMarkBytes`. */
const scan = { ...encoding, fillCache: false, highWaterMarkBytes: 1024 * 1024 } as const;
const rowsPerRead = 1024;

/**
 * Measured with a million keys, see docs/decisions/store-history-in-pages.md. Open files are mapped into memory, so
 * `maxOpenFiles` limits that memory. The history caches pages, so LevelDB's block cache can be small.
 */
const tuning = { writeBufferSize: 8 * 1024 * 1024, cacheSize: 1024 * 1024, maxOpenFiles: 74 } as const;

/** Keys from `gte` on, and before `lt`. */
export interface KeyRange {
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
}

export interface LevelSnapshot extends Omit<StateSnapshot, 'rows'> {
  /** The rows of a range by key, several at a time; LevelDB reads on while these are worked on. */
  rows(range: KeyRange): AsyncGenerator<readonly Row[], void>;
}

export interface LevelDatabase extends Omit<StateDatabase, 'snapshot'> {
  snapshot(): LevelSnapshot;
}

/**
 * @throws OperatingError `STATE_LOCKED` if another process has it open, `STATE_DISK_FULL` if the disk is full,
 * `STATE_DAMAGED` if it cannot be opened or a table is corrupt.
 */
export async function openLevelDatabase(options: OpenDatabaseOptions & SyncOptions): Promise<LevelDatabase> {
  const { directory, createIfMissing, syncs = true } = options;
  // The copy made after a full disk is checked too: its tables may be as old as the member.
  await checkTables(directory);
  // The database opens by itself in the next turn of the event loop.
  const level = new Level<Uint8Array, Uint8Array>(directory, { ...encoding, ...tuning, createIfMissing });
  try {
    await level.open();
  } catch (error) {
    throw openFailure(directory, error);
  }
  try {
    // LevelDB has renamed its CURRENT, and does not wait for that to be durable.
    if (syncs) await syncDirectory(directory);
  } catch (error) {
    await level.close();
    throw error;
  }
  let failure: unknown;
  return {
    get: (key) => readOrReject(directory, () => level.getSync(key)),
    async batch(changes, { sync }) {
      // Refuse writes after a failed one: at its next start LevelDB silently drops everything after a half-written
      // record.
      if (failure !== undefined) throw failure as Error;
      try {
        await level.batch(changes.map(operationOf), { sync: sync && syncs });
      } catch (error) {
        throw (failure = isDiskFullMessage(errorMessageOf(error)) ? stateSpentError(directory, error) : error) as Error;
      }
    },
    snapshot: () => snapshotOf(level, directory),
    compact: () => compactRange(level),
    close: () => level.close(),
  };
}

/** Calls LevelDB's `compactRange`. The types of `level` leave it out because browsers lack it. */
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

/** The result of a read. A read ahead may fail before anybody waits for it, so its error is kept here. */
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

/** Turns LevelDB's own messages about damage into our error. */
function readFailure(directory: string, error: unknown): OperatingError {
  return stateDamaged(`${directory} cannot be read (${errorMessageOf(error)})`, error);
}

function openFailure(directory: string, error: unknown): OperatingError {
  const cause = error instanceof Error ? error.cause : undefined;
  if (errorCodeOf(cause) === 'LEVEL_LOCKED') return stateLocked(directory, cause);
  if (isDiskFullMessage(errorMessageOf(cause))) return diskFull(directory, error);
  return stateDamaged(`${directory} cannot be opened (${errorMessageOf(cause ?? error)})`, error);
}
