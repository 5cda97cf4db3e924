/**
 * The on-disk state database: LevelDB, plus separate files for large values. LevelDB writes each value several times,
 * first to its log, then to a table, and again during compactions. A value in a value file is written only once.
 *
 * If a batch contains enough large values, they are appended to a value file and synced. Only then does LevelDB get the
 * batch, with the locations of those values in place of the values. So a value is on disk before any row points to it,
 * and LevelDB's guarantees apply to the whole database.
 *
 * An overwritten or deleted value is dead. A file with only dead values is removed once a synced batch has made that
 * durable and no snapshot can read the file. The live values of a mostly dead file are moved as part of ordinary
 * batches. No file is removed before the first synced batch, because the caller may still reject the database and must
 * then find it unchanged.
 */
import { createLock } from '@flotilla/base';
import { bytesToText } from '../../encoding/bytes.ts';
import { type LevelDatabase, type LevelSnapshot, openLevelDatabase } from './level-database.ts';
import { LiveValues } from './live-values.ts';
import { mergeRows } from './row-merge.ts';
import { stateDamaged } from '../format/rows.ts';
import type { OpenDatabaseOptions, RowChange, StateDatabase, StateSnapshot } from './state-database.ts';
import { ValueFiles, type ValueFilesOptions } from './value-files.ts';
import { ValueMoves } from './value-moves.ts';
import {
  type PlacedRow,
  type ValuePlace,
  decodePlace,
  encodePlace,
  ownRows,
  placeKey,
  placeRows,
  decodePlacedRow,
} from './value-place.ts';
import { readValues, readWindow } from './value-reader.ts';

/** The minimum size of a value that is stored in a value file, in bytes. Shorter values always stay in LevelDB. */
const leastValueBytes = 2 * 1024;
/**
 * The minimum total size of a batch's large values, in bytes, that justifies the extra sync of a value file. Below it,
 * the whole batch goes to LevelDB.
 */
const leastAppendBytes = 64 * 1024;
/**
 * Large values are stored in separate files. When less than this fraction of such a file is still in use, its remaining
 * values are moved to a new file. During `compact`, the threshold is `mostInUseCompacted` instead.
 */
const mostInUse = 1 / 2;
const mostInUseCompacted = 7 / 8;
/**
 * A deletion that has no effect. It is written when an empty batch must be synced, because LevelDB skips empty batches.
 */
const nothing: RowChange = { key: placeRows.gte, value: undefined };

export type OpenDiskDatabaseOptions = OpenDatabaseOptions & ValueFilesOptions;

/**
 * Opens the on-disk state database in a directory.
 * @throws OperatingError `STATE_LOCKED` if another process has the database open, or `STATE_DAMAGED` if it cannot be
 *   opened
 */
export async function openDiskDatabase(options: OpenDiskDatabaseOptions): Promise<StateDatabase> {
  const level = await openLevelDatabase(options);
  try {
    const files = await ValueFiles.open(options);
    const database = new DiskDatabase({ level, files, live: await findLiveValues(level, files) });
    return {
      get: (key) => database.get(key),
      batch: (changes, { sync }) => database.batch(changes, { sync }),
      snapshot: () => database.snapshot(),
      compact: () => database.compact(),
      close: () => database.close(),
    };
  } catch (error) {
    await level.close();
    throw error;
  }
}

async function findLiveValues(level: LevelDatabase, files: ValueFiles): Promise<LiveValues> {
  const live = new LiveValues();
  const snapshot = level.snapshot();
  try {
    for await (const rows of placedRows(snapshot)) {
      for (const { key, place } of rows) {
        files.check(place);
        live.set(bytesToText(key), place);
      }
    }
  } finally {
    await snapshot.close();
  }
  return live;
}

async function* placedRows(snapshot: LevelSnapshot): AsyncGenerator<readonly PlacedRow[], void> {
  for await (const rows of snapshot.rows(placeRows)) yield rows.map(decodePlacedRow);
}

interface Parts {
  readonly level: LevelDatabase;
  readonly files: ValueFiles;
  readonly live: LiveValues;
}

class DiskDatabase {
  readonly #level: LevelDatabase;
  readonly #files: ValueFiles;
  readonly #live: LiveValues;
  readonly #moves: ValueMoves;
  readonly #snapshots = new Set<LevelSnapshot>();
  /**
   * The dead value files that cannot be removed yet, by file number, each with the open snapshots that may still read
   * it.
   */
  readonly #held = new Map<number, Set<LevelSnapshot>>();
  /** A promise that resolves when the last queued write has finished. It ensures that only one write runs at a time. */
  readonly #lock = createLock();
  #isClosed = false;

  constructor({ level, files, live }: Parts) {
    this.#level = level;
    this.#files = files;
    this.#live = live;
    this.#moves = new ValueMoves({ files, live });
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#mustBeOpen();
    const place = this.#live.placeOf(bytesToText(key));
    // If both lookups miss, check whether LevelDB records a file location for the value. A write batch in progress may
    // have moved the value to a file without updating `#live` yet.
    return place ? this.#files.read(place) : (this.#level.get(key) ?? this.#placed(this.#level.get(placeKey(key))));
  }

  batch(changes: readonly RowChange[], { sync }: { readonly sync: boolean }): Promise<void> {
    return this.#exclusively(async () => {
      const large = largeValues(changes);
      const moved = large.length > 0 || sync ? await this.#take(mostInUse, changes) : [];
      await this.#write(changes, { large, moved, sync });
    });
  }

  snapshot(): StateSnapshot {
    const snapshot = this.#level.snapshot();
    this.#snapshots.add(snapshot);
    return {
      get: (key) => this.#placed(snapshot.get(placeKey(key))) ?? snapshot.get(key),
      rows: () => mergeRows(snapshot.rows(ownRows), readValues(placedRows(snapshot), this.#files)),
      close: async () => {
        await snapshot.close();
        await this.#release(snapshot);
      },
    };
  }

  async compact(): Promise<void> {
    await this.#exclusively(() => this.#files.endCurrent());
    const moveSome = async (): Promise<boolean> => {
      const moved = await this.#take(mostInUseCompacted, []);
      if (moved.length > 0) await this.#write([], { large: [], moved, sync: true });
      return moved.length > 0;
    };
    while (await this.#exclusively(moveSome));
    await this.batch([], { sync: true });
    await this.#level.compact();
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    await this.#exclusively(async () => {
      this.#isClosed = true;
      await this.#files.close();
      await this.#level.close();
    });
  }

  #mustBeOpen(): void {
    if (this.#isClosed) throw stateDamaged('the database is not open');
  }

  #exclusively<T>(work: () => Promise<T>): Promise<T> {
    return this.#lock(() => {
      this.#mustBeOpen();
      return work();
    });
  }

  #placed(encoded: Uint8Array | undefined): Uint8Array | undefined {
    return encoded && this.#files.read(decodePlace(encoded));
  }

  /**
   * Reads the next live values to move out of a value file that is mostly garbage. It skips the rows that `changes`
   * overwrites or deletes.
   */
  async #take(share: number, changes: readonly RowChange[]): Promise<readonly LargeValue[]> {
    const part = this.#moves.take(share);
    if (part.length === 0) return [];
    const changed = new Set(changes.map(({ key }) => bytesToText(key)));
    return readWindow(
      part.filter(({ key }) => !changed.has(bytesToText(key))),
      this.#files,
    );
  }

  /**
   * Writes one batch: first the large values to a value file, and then the changes to LevelDB.
   * @param values `large` are the changes whose values go to a file. `moved` are values from a mostly dead file, which
   *   go there too but are not in `changes`.
   */
  async #write(
    changes: readonly RowChange[],
    values: { readonly large: readonly LargeValue[]; readonly moved: readonly LargeValue[]; readonly sync: boolean },
  ): Promise<void> {
    const appended = [...values.large, ...values.moved];
    const places = appended.length > 0 ? await this.#files.append(appended.map(({ value }) => value)) : [];
    const placeOf = new Map<RowChange, ValuePlace>(places.map((place, i) => [appended[i] as LargeValue, place]));
    const placed = new PlacedChanges(this.#live);
    for (const change of [...changes, ...values.moved]) placed.add(change, placeOf.get(change));
    const { sync } = values;
    await this.#level.batch(sync && placed.ofLevel.length === 0 ? [nothing] : placed.ofLevel, { sync });
    placed.settle();
    if (sync) await this.#removeDead();
  }

  async #removeDead(): Promise<void> {
    for (const { number } of this.#files.finished()) {
      if (this.#live.isInUse(number) || this.#held.has(number)) continue;
      if (this.#snapshots.size > 0) this.#held.set(number, new Set(this.#snapshots));
      else await this.#files.remove(number);
    }
  }

  async #release(snapshot: LevelSnapshot): Promise<void> {
    this.#snapshots.delete(snapshot);
    for (const [number, snapshots] of this.#held) {
      snapshots.delete(snapshot);
      if (snapshots.size > 0 || this.#isClosed) continue;
      this.#held.delete(number);
      await this.#files.remove(number);
    }
  }
}

/** A row change whose value is written to a value file. */
type LargeValue = RowChange & { readonly value: Uint8Array };

/**
 * Returns the values of a batch that are large enough to be stored in a file outside LevelDB. Returns an empty list if
 * together they are too small to justify syncing that file.
 */
function largeValues(changes: readonly RowChange[]): readonly LargeValue[] {
  const large = changes.filter((change): change is LargeValue => (change.value?.length ?? 0) >= leastValueBytes);
  const bytes = large.reduce((sum, { value }) => sum + value.length, 0);
  return bytes >= leastAppendBytes ? large : [];
}

/**
 * Translates a batch's row changes into LevelDB operations. LevelDB stores either a row's value or the value's location
 * in a file, never both.
 */
class PlacedChanges {
  readonly ofLevel: RowChange[] = [];
  readonly #live: LiveValues;
  /**
   * Maps the key of each row that this batch has changed so far to the location of the row's value in a value file.
   * Undefined means that the value is not in such a file.
   */
  readonly #places = new Map<string, ValuePlace | undefined>();

  constructor(live: LiveValues) {
    this.#live = live;
  }

  /**
   * Adds the LevelDB operations for one row change.
   * @param place the location of the value, if it was written to a value file
   */
  add({ key, value }: RowChange, place: ValuePlace | undefined): void {
    const name = bytesToText(key);
    const before = this.#places.has(name) ? this.#places.get(name) : this.#live.placeOf(name);
    if (place) {
      this.ofLevel.push({ key: placeKey(key), value: encodePlace(place) });
      if (!before) this.ofLevel.push({ key, value: undefined });
    } else {
      if (value || !before) this.ofLevel.push({ key, value });
      if (before) this.ofLevel.push({ key: placeKey(key), value: undefined });
    }
    this.#places.set(name, place);
  }

  /** Records the new value locations in `LiveValues`. Call it once LevelDB has written the changes. */
  settle(): void {
    for (const [name, place] of this.#places) this.#live.set(name, place);
  }
}
