/**
 * The state database on disk: LevelDB, with large values in files beside it. LevelDB writes what it is given to its
 * log, to a table and again to other tables; a value in a file is written once.
 *
 * A batch with enough of large values appends these to a file, syncs it, and only then gives LevelDB the batch, with
 * their places instead. So a value is on disk before any row points to it, and LevelDB's guarantees hold for the whole
 * database.
 *
 * A value that was overwritten or deleted is dead. A file with only dead values is removed once a synced batch has made
 * that durable and no snapshot reads it. The live values of a mostly dead file are moved as part of ordinary batches.
 * Nothing is removed before the first synced batch: the caller may still refuse the database, and must then find it
 * unchanged.
 */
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

/** Shorter values always stay in LevelDB. */
const leastValueBytes = 2 * 1024;
/** A batch with fewer bytes of large values is not worth an extra sync: all of it goes to LevelDB. */
const leastAppendBytes = 64 * 1024;
/**
 * A file's live values are moved when less than this share of it is in use: in normal operation, and when compacting.
 */
const mostInUse = 1 / 2;
const mostInUseCompacted = 7 / 8;
/** A deletion with no effect. It is written when an empty batch must be synced, because LevelDB skips empty batches. */
const nothing: RowChange = { key: placeRows.gte, value: undefined };

export type OpenDiskDatabaseOptions = OpenDatabaseOptions & ValueFilesOptions;

/** @throws OperatingError `STATE_LOCKED` when another process has it open, `STATE_DAMAGED` when it cannot be opened. */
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
  /** Number of a file that is to be removed → the snapshots that may read it. */
  readonly #held = new Map<number, Set<LevelSnapshot>>();
  /** Resolves when the current write has ended. Only one write runs at a time. */
  #turn: Promise<unknown> = Promise.resolve();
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
    // A batch under way may have taken the value out of LevelDB already.
    return place ? this.#files.read(place) : (this.#level.get(key) ?? this.#placed(this.#level.get(placeKey(key))));
  }

  batch(changes: readonly RowChange[], { sync }: { readonly sync: boolean }): Promise<void> {
    return this.#inTurn(async () => {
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
    await this.#inTurn(() => this.#files.endCurrent());
    const moveSome = async (): Promise<boolean> => {
      const moved = await this.#take(mostInUseCompacted, []);
      if (moved.length > 0) await this.#write([], { large: [], moved, sync: false });
      return moved.length > 0;
    };
    while (await this.#inTurn(moveSome));
    await this.batch([], { sync: true });
    await this.#level.compact();
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    await this.#inTurn(async () => {
      this.#isClosed = true;
      await this.#files.close();
      await this.#level.close();
    });
  }

  #mustBeOpen(): void {
    if (this.#isClosed) throw stateDamaged('the database is not open');
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#turn.then(() => {
      this.#mustBeOpen();
      return work();
    });
    this.#turn = result.catch(() => undefined);
    return result;
  }

  #placed(encoded: Uint8Array | undefined): Uint8Array | undefined {
    return encoded && this.#files.read(decodePlace(encoded));
  }

  /** Reads the values that should move to another file, except those of rows that `changes` replaces. */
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
   * @param values `large` are the values of `changes` that go to a file. `moved` go there too, but are not in
   * `changes`.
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

/** A change with a value that goes to a file. */
type LargeValue = RowChange & { readonly value: Uint8Array };

/** Returns the large values of a batch, or none if together they are too small to be worth a sync. */
function largeValues(changes: readonly RowChange[]): readonly LargeValue[] {
  const large = changes.filter((change): change is LargeValue => (change.value?.length ?? 0) >= leastValueBytes);
  const bytes = large.reduce((sum, { value }) => sum + value.length, 0);
  return bytes >= leastAppendBytes ? large : [];
}

/** The changes as LevelDB gets them. A row holds either its value or the value's place in a file, never both. */
class PlacedChanges {
  readonly ofLevel: RowChange[] = [];
  readonly #live: LiveValues;
  /** Key as text → the row's place after the changes so far. */
  readonly #places = new Map<string, ValuePlace | undefined>();

  constructor(live: LiveValues) {
    this.#live = live;
  }

  /** @param place of the value, if that is in a file. */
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

  /** Call this once LevelDB has written the changes. */
  settle(): void {
    for (const [name, place] of this.#places) this.#live.set(name, place);
  }
}
