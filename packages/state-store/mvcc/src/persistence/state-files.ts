/**
 * Persists a store's applied state: opens its files, writes changes to them in the background, and exports and receives
 * snapshots.
 */
import { join } from 'node:path';
import { type Clock, deferToEventLoop } from '@flotilla/base';
import type { InitialMembership } from '../membership.ts';
import type { Outcome } from '../requests/errors.ts';
import { type StateMachine, emptyPosition } from '../state-machine.ts';
import type { Store } from '../store.ts';
import { openDiskDatabase } from './database/disk-database.ts';
import { isDiskFull } from './database/disk-full.ts';
import type { OpenDatabase, RowChange, StateDatabase } from './database/state-database.ts';
import {
  type Head,
  type Identity,
  decodeHead,
  encodeFormat,
  encodeHead,
  formatKey,
  headKey,
  openRow,
  rejectedAt,
  sealRow,
  stateDamaged,
} from './format/rows.ts';
import { findGeneration, generationName, recordGeneration } from './generations.ts';
import { loadState } from './load-state.ts';
import { initialMembershipRows } from './membership-rows.ts';
import {
  type DiskSpacePolicy,
  type NumberedDatabase,
  RetryingDatabase,
  failFast,
  retryOnDiskFull,
} from './retrying-database.ts';
import { RowLedger } from './row-ledger.ts';
import { type SizeMeter, createSizeMeter } from './size-meter.ts';
import { SnapshotReader, snapshotBytes, snapshotDamaged, streamSnapshot } from './snapshot-stream.ts';
import { type StateDirectory, openStateDirectory } from './state-directory.ts';
import { StateWriter, defaultLagMs } from './state-writer.ts';
import { type HashRange, type StoredHash, hashStored } from './stored-hash.ts';

export interface OpenStateOptions {
  /** The directory in which the state is stored. Nothing else may use it. */
  readonly directory: string;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /**
   * The initial members of a new cluster. They are used only if the state has no membership yet. A member that joins a
   * running cluster omits this option.
   */
  readonly initialMembership?: InitialMembership | undefined;
  readonly clock: Clock;
  /** Called when the state could not be written or read in the background. The member must then stop. */
  readonly onFailure: (error: unknown) => void;
  /** Called after each batch of state is written, with the duration of the write. */
  readonly onWrite?: (durationMs: number) => void;
  /** Called once this process has locked the state's files, before their rows are read. */
  readonly onLocked?: () => void;
  /** Maximum delay before applied state is written, in milliseconds. Default: 1 s. */
  readonly lagMs?: number;
  /**
   * The memory limit in bytes for the newest values of keys. Values beyond the limit are read from disk. Default:
   * unlimited.
   */
  readonly valueCacheBytes?: number;
  /** Opens the database in one of the state's numbered directories (generations). Default: LevelDB on disk. */
  readonly openDatabase?: OpenDatabase;
  /** Opens the state directory. Default: a directory on the local file system. */
  readonly openDirectory?: (path: string) => StateDirectory;
  /**
   * Schedules the next slice of a compaction, which sets the compaction's pace. `tookMs` is the duration of the
   * previous slice. Default: `deferToEventLoop`.
   */
  readonly defer?: (slice: () => void, tookMs: number) => void;
  /**
   * The policy for retrying writes when the disk is full. Default: no retry, so a full disk is a failure like any
   * other.
   */
  readonly diskSpace?: DiskSpacePolicy;
}

export interface EntryPosition {
  readonly index: number;
  readonly term: number;
}

/** A snapshot of the state at one applied index, ready to be sent to another member. */
export interface ExportedSnapshot extends EntryPosition {
  readonly sizeBytes: number;
  /**
   * The snapshot's bytes, which can be iterated only once. The underlying database snapshot stays open until `close`.
   */
  readonly chunks: AsyncIterable<Uint8Array>;
  close(): Promise<void>;
}

/** A snapshot that is being received into a new database directory (a generation), next to the current one. */
export interface IncomingSnapshot {
  /**
   * Verifies and stores the next chunk of the snapshot.
   * @throws OperatingError `SNAPSHOT_DAMAGED` or `STATE_DAMAGED` if the chunk is corrupt. The caller must then call
   *   `abort`.
   */
  write(chunk: Uint8Array): Promise<void>;
  /**
   * Verifies and syncs the snapshot, makes it the current database and opens it. Then closes and removes the old state.
   * @param replace called with the new state. It must switch over immediately, because the old state is readable only
   *   until it returns.
   * @throws OperatingError `SNAPSHOT_DAMAGED` if the snapshot is invalid. The snapshot is then aborted, and the old
   *   state stays current.
   */
  finish(replace: (opened: OpenedState) => void): Promise<void>;
  /** Removes the data received so far. It is idempotent, and has no effect after `finish`. */
  abort(): Promise<void>;
}

/**
 * The on-disk files of a store's applied state. Batches are written in order, one at a time, and off the request path.
 */
export interface StateFiles {
  /**
   * Reports that this member's Raft log is synced up to `index`, so the state up to that index may be written. If
   * synced entries were overwritten, call this with the lower index before applying their replacements, because those
   * may be committed but not yet synced on this member.
   */
  logSyncedTo(index: number): void;
  /**
   * The position of the last entry whose effects are durable in the state. The Raft log may be compacted up to that
   * index.
   */
  readonly durable: EntryPosition;
  /** The index of the last entry whose effects have been handed to the database, which may still be writing them. */
  readonly submittedIndex: number;
  /** Writes and syncs the applied state, up to the index given to `logSyncedTo`. */
  flush(): Promise<void>;
  /** Resolves when the data dropped by the compaction at `revision` is also gone from disk, or when these files are closed. */
  compacted(revision: number): Promise<void>;
  /** Reclaims the space of deleted data; reads and writes continue. */
  defragment(): Promise<void>;
  /**
   * Hashes the stored data up to a revision (see {@link StoredHash}), after waiting until that data is on disk.
   * @throws OperatingError `STATE_DAMAGED` if a row does not match its checksum
   */
  hash(range: HashRange): Promise<Outcome<StoredHash>>;
  /** Resolves once the state up to `revision` has been written, so that `exportSnapshot` would include it. */
  reached(revision: number): Promise<void>;
  /** Resolves once the state up to the entry at `index` has been written, so that `exportSnapshot` would include it. */
  reachedEntry(index: number): Promise<void>;
  /** The size of the state's files on disk at the last measurement, in bytes. */
  readonly sizeBytes: number;
  /** The total size of the live rows, in bytes. */
  readonly sizeInUseBytes: number;
  /** Returns a snapshot of the state as of the last batch that was written. */
  exportSnapshot(): ExportedSnapshot;
  receiveSnapshot(position: EntryPosition): Promise<IncomingSnapshot>;
  /** Flushes pending writes and closes the files. It is idempotent. */
  close(): Promise<void>;
}

export interface OpenedState {
  readonly store: Store;
  readonly state: StateFiles;
}

/** The dependencies and settings that all generations of the state (its successive databases) share. */
interface Dependencies {
  readonly identity: Identity;
  readonly initialMembership: InitialMembership | undefined;
  readonly directory: StateDirectory;
  readonly openDatabase: OpenDatabase;
  readonly clock: Clock;
  readonly defer: (slice: () => void, tookMs: number) => void;
  readonly onFailure: (error: unknown) => void;
  readonly onWrite: (durationMs: number) => void;
  readonly lagMs: number;
  readonly valueCacheBytes: number | undefined;
  readonly diskSpace: DiskSpacePolicy;
  /** Returns an unused number for a new generation (a numbered database directory). */
  readonly nextNumber: () => number;
}

const receiveBatchBytes = 1024 * 1024;

/**
 * Opens the applied state of a member, or creates an empty state on the first start. If the first start crashes, the
 * next call rejects the leftover files, and the caller must remove them.
 * @throws OperatingError `STATE_DAMAGED`, `STATE_FOREIGN` (the state belongs to another cluster or member),
 *   `STATE_FORMAT` or `STATE_LOCKED`. The message gives the file, the reason and the remedy.
 */
export async function openState(options: OpenStateOptions): Promise<OpenedState> {
  const { clusterId, memberId, clock, onFailure } = options;
  const dependencies: Dependencies = {
    identity: { clusterId, memberId },
    initialMembership: options.initialMembership,
    directory: (options.openDirectory ?? openStateDirectory)(options.directory),
    openDatabase: options.openDatabase ?? openDiskDatabase,
    clock,
    defer: options.defer ?? deferToEventLoop,
    onFailure,
    onWrite: options.onWrite ?? (() => undefined),
    lagMs: options.lagMs ?? defaultLagMs,
    valueCacheBytes: options.valueCacheBytes,
    diskSpace: options.diskSpace ?? failFast,
    nextNumber: () => ++lastNumber,
  };
  const current = await findGeneration(dependencies.directory);
  let lastNumber = current ?? 1;
  if (current !== undefined) return openGeneration(dependencies, current, options.onLocked);
  return createFirstGeneration(dependencies, options.onLocked);
}

async function createFirstGeneration(dependencies: Dependencies, onLocked?: () => void): Promise<OpenedState> {
  const { directory, identity, initialMembership } = dependencies;
  const database = await openDatabaseOf(dependencies, { number: 1, createIfMissing: true });
  try {
    const ledger = new RowLedger();
    const members = initialMembershipRows(ledger, initialMembership);
    const head = { ...emptyHead, ...ledger.totals };
    await database.batch([...members, ...firstRows(identity, head)], { sync: true });
    await recordGeneration(directory, 1);
  } catch (error) {
    await database.close();
    throw error;
  }
  return stateOf(dependencies, { number: 1, database }, onLocked);
}

const emptyHead: Head = {
  ...new RowLedger().totals,
  previousIndex: 0,
  index: 0,
  term: 0,
  revision: emptyPosition.revision,
  compactRevision: emptyPosition.compactRevision,
};

/** Returns the format row and the head row, which every state database must have. */
export function firstRows(identity: Identity, head: Head): RowChange[] {
  return [formatRow(identity), { key: headKey, value: sealRow(headKey, encodeHead(head)).value }];
}

function formatRow(identity: Identity): RowChange {
  return { key: formatKey, value: sealRow(formatKey, encodeFormat(identity)).value };
}

function openDatabaseOf(
  { directory, openDatabase }: Dependencies,
  { number, createIfMissing }: { number: number; createIfMissing: boolean },
): Promise<StateDatabase> {
  return openDatabase({ directory: join(directory.path, generationName(number)), createIfMissing });
}

async function openGeneration(dependencies: Dependencies, number: number, onLocked?: () => void): Promise<OpenedState> {
  const database = await openDatabaseOf(dependencies, { number, createIfMissing: false });
  return stateOf(dependencies, { number, database }, onLocked);
}

/** Loads the store from an open database. The returned state takes ownership of the database and closes it. */
async function stateOf(
  dependencies: Dependencies,
  opened: NumberedDatabase,
  onLocked?: () => void,
): Promise<OpenedState> {
  const database = new RetryingDatabase(opened, { ...dependencies, isCurrent: true });
  try {
    onLocked?.();
    const meter = createSizeMeter(dependencies, () => database.number);
    const [{ machine, ledger, head }] = await Promise.all([loadState(database, dependencies), meter.measure()]);
    const onWritten = (durationMs: number): void => {
      dependencies.onWrite(durationMs);
      meter.measureIfOld();
    };
    const writer = new StateWriter({ ...dependencies, machine, database, ledger, head, onWritten });
    const state = filesOf(dependencies, { machine, database, ledger, writer, meter });
    return { store: machine, state };
  } catch (error) {
    await database.close();
    throw rejectedAt(join(dependencies.directory.path, generationName(opened.number)), error);
  }
}

interface OpenGeneration {
  readonly machine: StateMachine;
  readonly database: RetryingDatabase;
  readonly ledger: RowLedger;
  readonly writer: StateWriter;
  readonly meter: SizeMeter;
}

function filesOf(dependencies: Dependencies, open: OpenGeneration): StateFiles {
  const { machine, database, ledger, writer, meter } = open;
  const emptyBytes = firstRows(dependencies.identity, emptyHead).reduce(
    (sum, { key, value }) => sum + key.length + (value?.length ?? 0),
    0,
  );
  let closing: Promise<void> | undefined;
  const shut = async (flush: () => Promise<void>): Promise<void> => {
    try {
      await flush();
    } finally {
      const ended = writer.close();
      machine.keyspace.pins.close();
      database.giveUp();
      await ended;
      await meter.settled();
      await database.close();
    }
  };
  const files: StateFiles = {
    logSyncedTo: (index) => writer.logSyncedTo(index),
    get durable() {
      const { index, term } = writer.durable;
      return { index, term };
    },
    get submittedIndex() {
      return writer.head.index;
    },
    flush: () => writer.flush(),
    compacted: (revision) => writer.compacted(revision),
    reached: (revision) => writer.reached(revision),
    reachedEntry: (index) => writer.holds((head) => head.index >= index),
    async defragment() {
      await writer.flush();
      await database.compact();
      await meter.measure();
    },
    async hash(range) {
      await writer.reached(range.upTo);
      return hashStored({
        ...range,
        machine,
        database,
        settled: () => writer.holds((head) => head.compactRevision === machine.compactRevision),
      });
    },
    get sizeBytes() {
      return Math.max(meter.sizeBytes, ledger.bytes + emptyBytes);
    },
    get sizeInUseBytes() {
      return ledger.bytes + emptyBytes;
    },
    exportSnapshot: () => exportSnapshot(database, dependencies.identity),
    receiveSnapshot: (position) =>
      receiveSnapshot(dependencies, {
        position,
        supersedeOld: () => database.supersede(),
        async retireOld() {
          await (closing ??= shut(() => Promise.resolve()));
          await database.remove();
        },
      }),
    close: () => (closing ??= shut(() => writer.flush().catch(unlessDiskFull))),
  };
  return files;
}

/**
 * Rethrows an error unless it means that the disk is full. A full disk is harmless while closing, because the Raft log
 * still contains the unwritten changes.
 */
function unlessDiskFull(error: unknown): void {
  if (!isDiskFull(error) && !(error instanceof Error && isDiskFull(error.cause))) throw error as Error;
}

function exportSnapshot(database: StateDatabase, { clusterId }: Identity): ExportedSnapshot {
  const snapshot = database.snapshot();
  const value = snapshot.get(headKey);
  if (!value) throw stateDamaged('the head row of the database is missing');
  const head = decodeHead(openRow(headKey, value).content);
  return {
    index: head.index,
    term: head.term,
    sizeBytes: snapshotBytes(head),
    chunks: streamSnapshot(snapshot, { head, clusterId }),
    close: () => snapshot.close(),
  };
}

async function receiveSnapshot(
  dependencies: Dependencies,
  target: {
    readonly position: EntryPosition;
    readonly supersedeOld: () => Promise<void>;
    readonly retireOld: () => Promise<void>;
  },
): Promise<IncomingSnapshot> {
  const { directory, identity, diskSpace } = dependencies;
  const { position, supersedeOld, retireOld } = target;
  const database = await beginGeneration(dependencies);
  const reader = new SnapshotReader({ clusterId: identity.clusterId });
  let waiting: RowChange[] = [];
  let waitingBytes = 0;
  let isOver = false;
  const writeWaiting = async (): Promise<void> => {
    const rows = waiting;
    waiting = [];
    waitingBytes = 0;
    await database.batch(rows, { sync: false });
  };
  const writeAll = async (): Promise<void> => {
    const head = reader.finish();
    if (head.index !== position.index || head.term !== position.term) {
      throw snapshotDamaged(`it contains the state at entry ${head.index}, but entry ${position.index} was expected`);
    }
    await writeWaiting();
    await database.batch(firstRows(identity, head), { sync: true });
  };
  const abort = async (): Promise<void> => {
    if (isOver) return;
    isOver = true;
    await database.close();
    await database.remove();
  };
  return {
    async write(chunk) {
      // The chunk is copied, because the parsed rows are views into it and the caller may reuse its buffer.
      waiting.push(...reader.read(chunk.slice()));
      waitingBytes += chunk.length;
      if (waitingBytes >= receiveBatchBytes) await writeWaiting();
    },
    async finish(replace) {
      try {
        await writeAll();
      } catch (error) {
        await abort();
        throw error;
      }
      isOver = true;
      await database.close();
      await supersedeOld();
      const { number } = database;
      await retryOnDiskFull(diskSpace, () => recordGeneration(directory, number));
      replace(await retryOnDiskFull(diskSpace, () => openGeneration(dependencies, number)));
      await retireOld();
    },
    abort,
  };
}

/**
 * Creates and opens an empty database in a new numbered directory (a generation), without making it the current one.
 */
async function beginGeneration(dependencies: Dependencies): Promise<RetryingDatabase> {
  const { directory, nextNumber } = dependencies;
  const number = nextNumber();
  await directory.removeGeneration(generationName(number));
  try {
    const database = await openDatabaseOf(dependencies, { number, createIfMissing: true });
    return new RetryingDatabase({ number, database }, { ...dependencies, isCurrent: false });
  } catch (error) {
    await directory.removeGeneration(generationName(number));
    throw error;
  }
}
