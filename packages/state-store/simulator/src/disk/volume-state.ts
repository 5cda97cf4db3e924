/**
 * Simulates the storage of the applied state for one process: the state databases, which stand in for LevelDB, and the
 * record that names the current database.
 *
 * A full drive affects these databases as it affects LevelDB. A failed batch makes the database unusable. A background
 * compaction can also fail at random, which shows only at the next batch. Opening a database needs free space too.
 */
import { OperatingError } from '@flotilla/base';
import {
  type OpenDatabase,
  type Row,
  type StateDatabase,
  type StateDirectory,
  isDiskFull,
  stateSpentError,
} from '@flotilla/mvcc';
import type { Chance } from '../environment/chance.ts';
import type { Marks } from '../environment/marks.ts';
import type { Process } from '../environment/process.ts';
import { type Drive, errnoError as failureOf } from './drive.ts';
import { StoredDatabase, applyChanges, nameOfRow } from './stored-database.ts';
import type { Volume } from './volume.ts';

export interface StateOptions {
  readonly process: Process;
  readonly volume: Volume;
  readonly drive: Drive;
  readonly marks: Marks;
  /** The random source that decides whether a full drive makes a background compaction fail. */
  readonly chance: Chance;
  /** Called when a batch is about to be written. */
  readonly onBatch?: () => void;
}

export function createDatabaseOpener(options: StateOptions): OpenDatabase {
  const { process, volume, drive } = options;
  return async ({ directory, createIfMissing }) => {
    await drive.read(process);
    let stored = volume.databases.get(directory);
    if (!stored && !createIfMissing) throw new OperatingError('STATE_DAMAGED', `${directory} is no database`);
    if (!stored) volume.databases.set(directory, (stored = new StoredDatabase()));
    if (stored.holder?.isAlive === true) throw new OperatingError('STATE_LOCKED', `${directory} is in use`);
    // Opening needs free space, because LevelDB first writes the contents of its log to a synced table.
    if (drive.isFull && stored.batchCount > 0) throw drive.diskFull();
    stored.holder = process;
    const found = stored.batchCount;
    await drive.sync(process);
    stored.synced(found, 'all');
    return openDatabase(options, directory, stored);
  };
}

function openDatabase(
  { process, drive, marks, chance, onBatch }: StateOptions,
  directory: string,
  stored: StoredDatabase,
): StateDatabase {
  const rows = stored.rows();
  let timesFull = drive.timesFull;
  let failure: Error | undefined;
  const fail = (error: unknown): Error => {
    if (!isDiskFull(error)) return error as Error;
    marks.hit('database spent by a full disk');
    return (failure = stateSpentError(directory, error));
  };
  /**
   * Decides at random whether a background compaction failed. That is possible only if the drive has become full since
   * the last batch.
   */
  const compactionFailed = (): boolean => {
    const wasFull = drive.timesFull > timesFull;
    timesFull = drive.timesFull;
    return wasFull && chance.happens(0.5);
  };
  let isOpen = true;
  const mustBeOpen = (): void => {
    if (!isOpen) throw new Error('the database is not open');
  };
  return {
    get(key) {
      mustBeOpen();
      return rows.get(nameOfRow(key))?.value;
    },
    async batch(rowChanges, { sync }) {
      mustBeOpen();
      onBatch?.();
      if (failure) throw failure;
      if (compactionFailed()) throw fail(drive.diskFull());
      // The caller may reuse its buffers afterwards, so they are copied.
      const changes = rowChanges.map(({ key, value }) => ({
        key: new Uint8Array(key),
        value: value && new Uint8Array(value),
      }));
      await drive.write(process).catch((error: unknown) => Promise.reject(fail(error)));
      stored.add(changes);
      const covered = stored.batchCount;
      if (sync) {
        await drive.sync(process);
        stored.synced(covered, 'newest');
      }
      // The real database syncs the older logs in a second step too, and the power can fail between the two.
      if (sync && stored.hasUnsyncedOlderLog) {
        await drive.sync(process);
        stored.synced(covered, 'all');
      }
      applyChanges(rows, changes);
    },
    snapshot() {
      mustBeOpen();
      const frozen = new Map(rows);
      return {
        get: (key) => frozen.get(nameOfRow(key))?.value,
        async *rows(): AsyncGenerator<Row, void> {
          await drive.read(process);
          yield* [...frozen.values()].sort((a, b) => Buffer.compare(a.key, b.key));
        },
        close: () => Promise.resolve(),
      };
    },
    async compact() {
      await drive.write(process);
    },
    close() {
      isOpen = false;
      stored.holder = undefined;
      return Promise.resolve();
    },
  };
}

/**
 * Creates the simulated state directory. Its record of the current database is replaced atomically, so a crash leaves
 * either the old or the new record.
 */
export function createStateDirectory({ process, volume, drive, marks }: StateOptions, path: string): StateDirectory {
  const prefix = `${path}/`;
  return {
    path,
    async readCurrent() {
      await drive.read(process);
      return volume.records.get(path);
    },
    async writeCurrent(record) {
      await drive.write(process);
      await drive.sync(process);
      volume.records.set(path, new Uint8Array(record));
      // The new record is already in place, but the directory sync has not returned. After a crash here, the caller
      // does not know that the write succeeded.
      await drive.sync(process);
    },
    async generations() {
      await drive.read(process);
      const names = [...volume.databases.keys()].filter((name) => name.startsWith(prefix));
      return names.map((name) => name.slice(prefix.length));
    },
    async removeGeneration(name) {
      await drive.read(process);
      volume.databases.delete(prefix + name);
    },
    async copyGeneration(name, copy) {
      await drive.write(process);
      const stored = volume.databases.get(prefix + name);
      if (!stored) throw failureOf('ENOENT', name);
      volume.databases.set(prefix + copy, stored.copy());
      marks.hit('state opened anew after a full disk');
      return true;
    },
    sizeOf: () => Promise.resolve(0),
    async setAside() {
      // Without this check, a rebuild would hide the fault in every run whose log is still whole.
      if (!volume.wasDamaged) throw new Error('crashes and power cuts alone have damaged the applied state');
      await drive.sync(process);
      volume.records.delete(path);
      for (const name of volume.databases.keys()) if (name.startsWith(prefix)) volume.databases.delete(name);
      marks.hit('damaged state rebuilt from the log');
      return undefined;
    },
  };
}
