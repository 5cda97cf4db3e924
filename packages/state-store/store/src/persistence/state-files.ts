/** The files under a store: opening, writing behind, snapshots out and in. */
import { join } from 'node:path';
import type { Clock } from '@flotilla/base';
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
  formatVersion,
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
  /** The directory of the state. Nothing else may use it. */
  readonly directory: string;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The members of a new cluster, used until the state knows its own. A member that joins a running cluster omits it. */
  readonly initialMembership?: InitialMembership | undefined;
  readonly clock: Clock;
  /** Called when the state could not be written or read in the background. The member must then stop. */
  readonly onFailure: (error: unknown) => void;
  /** Called with the time that each batch of state took to write. */
  readonly onWrite?: (durationMs: number) => void;
  /** Called once the files are locked to this process, before their rows are read. */
  readonly onLocked?: () => void;
  /** Maximum delay before applied state is written, in milliseconds. Default: 1 s. */
  readonly lagMs?: number;
  /** The most bytes of the keys' newest values that stay in memory. Others are read from disk. Default: all. */
  readonly valueCacheBytes?: number;
  /** Default: a database on disk. */
  readonly openDatabase?: OpenDatabase;
  /** Default: the local file system. */
  readonly openDirectory?: (path: string) => StateDirectory;
  /**
   * Schedules the next slice of a compaction, and so sets its pace. The previous slice took `tookMs`. Default:
   * `setImmediate`.
   */
  readonly defer?: (slice: () => void, tookMs: number) => void;
  /** Waits for space on a full disk, and retries the failed write. Default: a full disk is a failure like any other. */
  readonly diskSpace?: DiskSpacePolicy;
}

export interface EntryPosition {
  readonly index: number;
  readonly term: number;
}

/** The state as of one applied index, to be sent to another member. */
export interface ExportedSnapshot extends EntryPosition {
  readonly sizeBytes: number;
  /** Iterated once; the snapshot is held until `close`. */
  readonly chunks: AsyncIterable<Uint8Array>;
  close(): Promise<void>;
}

/** A snapshot being received into its own generation. */
export interface IncomingSnapshot {
  /** @throws OperatingError `SNAPSHOT_DAMAGED` or `STATE_DAMAGED`: call `abort` then. */
  write(chunk: Uint8Array): Promise<void>;
  /**
   * Verifies and syncs the snapshot, makes it current and opens it; then closes the old state, and removes it.
   * @param replace must switch to the new state immediately: until then the old one can be read
   * @throws OperatingError `SNAPSHOT_DAMAGED`: it is aborted, and the old state stays current.
   */
  finish(replace: (opened: OpenedState) => void): Promise<void>;
  /** Removes the received data. Idempotent; no effect after `finish`. */
  abort(): Promise<void>;
}

/** The files under a store. One writer: batches are written in order, one at a time, off the request path. */
export interface StateFiles {
  /**
   * Reports that the member's own log is synced up to `index`, so state up to there may be written. If synced entries
   * were overwritten, call this with the lower index before applying the new entries: they may be committed but not yet
   * synced here.
   */
  logSyncedTo(index: number): void;
  /** The last entry whose state is durable: the log may be truncated up to its index. */
  readonly durable: EntryPosition;
  /** Writes and syncs all that `logSyncedTo` allows. */
  flush(): Promise<void>;
  /** Resolves when the data dropped by the compaction at `revision` is also gone from disk, or when these files are closed. */
  compacted(revision: number): Promise<void>;
  /** Reclaims the space of deleted data; reads and writes continue. */
  defragment(): Promise<void>;
  /**
   * Hashes the stored data up to a revision (see {@link StoredHash}), once it is on disk.
   * @throws OperatingError `STATE_DAMAGED` when a row does not match its checksum.
   */
  hash(range: HashRange): Promise<Outcome<StoredHash>>;
  /** Resolves when an exported snapshot holds that revision. */
  reached(revision: number): Promise<void>;
  /** Resolves when an exported snapshot is as of that entry or a later one. */
  reachedEntry(index: number): Promise<void>;
  /** Size of the files on disk as last measured, in bytes. */
  readonly sizeBytes: number;
  /** Size of the rows in use, in bytes. */
  readonly sizeInUseBytes: number;
  /** The state as of the last batch that was written. */
  exportSnapshot(): ExportedSnapshot;
  receiveSnapshot(position: EntryPosition): Promise<IncomingSnapshot>;
  /** Flushes and closes. Idempotent. */
  close(): Promise<void>;
}

export interface OpenedState {
  readonly store: Store;
  readonly state: StateFiles;
}

/** The parts that stay the same over generations. */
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
  /** A number that no generation has yet. */
  readonly nextNumber: () => number;
}

const receiveBatchBytes = 1024 * 1024;

/**
 * Opens the applied state of a member, or creates an empty one on the first start. If that start crashes, its leftovers
 * are rejected later: the caller removes them.
 * @throws OperatingError `STATE_DAMAGED`, `STATE_FOREIGN` (another cluster's or member's), `STATE_FORMAT` or
 * `STATE_LOCKED`, with the file, the reason and the remedy.
 */
export async function openState(options: OpenStateOptions): Promise<OpenedState> {
  const { clusterId, memberId, clock, onFailure } = options;
  const dependencies: Dependencies = {
    identity: { clusterId, memberId },
    initialMembership: options.initialMembership,
    directory: (options.openDirectory ?? openStateDirectory)(options.directory),
    openDatabase: options.openDatabase ?? openDiskDatabase,
    clock,
    defer: options.defer ?? ((slice) => void setImmediate(slice)),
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

/** The rows that make a database a state. */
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

/** Builds the state from a database. The state owns that database from then on. */
async function stateOf(
  dependencies: Dependencies,
  opened: NumberedDatabase,
  onLocked?: () => void,
): Promise<OpenedState> {
  const database = new RetryingDatabase(opened, { ...dependencies, isCurrent: true });
  try {
    onLocked?.();
    const meter = createSizeMeter(dependencies, () => database.number);
    const [{ machine, ledger, head, format }] = await Promise.all([loadState(database, dependencies), meter.measure()]);
    if (format < formatVersion) await database.batch([formatRow(dependencies.identity)], { sync: true });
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

/** Ignores a full disk while the state is closed: the log still holds the last writes. */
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
      throw snapshotDamaged(`it is as of entry ${head.index}, not ${position.index}`);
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
      // The rows are views into the chunk, which is the caller's.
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

/** Creates an empty generation. It is not current yet. */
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
