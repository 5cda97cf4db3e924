/**
 * The simulated on-disk form of a state database: a list of atomic batches, which LevelDB spreads over several logs.
 * Each log reaches the disk at its own pace, so a power failure can lose any batch that is not synced, and keep later
 * ones.
 */
import type { Row, RowChange } from '@flotilla/mvcc';
import type { Chance } from '../environment/chance.ts';
import type { Process } from '../environment/process.ts';

export class StoredDatabase {
  /** The process that holds the database's lock. */
  holder: Process | undefined;
  #batches: (readonly RowChange[])[] = [];
  /** The positions of the batches that are not durable. */
  readonly #unsynced = new Set<number>();
  /** The position of the first batch in the newest log. */
  #newestLog = 0;

  get batchCount(): number {
    return this.#batches.length;
  }

  copy(): StoredDatabase {
    const copy = new StoredDatabase();
    copy.#batches = [...this.#batches];
    return copy;
  }

  /** True if a log other than the newest holds a batch that is not durable. */
  get hasUnsyncedOlderLog(): boolean {
    return [...this.#unsynced].some((position) => position < this.#newestLog);
  }

  /** Adds a batch that is not yet synced, as if it were only in the page cache. Every third batch begins a new log. */
  add(changes: readonly RowChange[]): void {
    if (this.#batches.length % 3 === 0) this.#newestLog = this.#batches.length;
    this.#unsynced.add(this.#batches.length);
    this.#batches.push(
      changes.map(({ key, value }) => ({ key: new Uint8Array(key), value: value && new Uint8Array(value) })),
    );
  }

  /**
   * Marks the first `count` batches as durable, as far as they are in the given logs. Call it when a sync ends, with
   * the number of batches at the start of that sync. LevelDB's own sync covers only the newest log.
   */
  synced(count: number, logs: 'newest' | 'all'): void {
    const first = logs === 'all' ? 0 : this.#newestLog;
    for (const position of this.#unsynced) if (position >= first && position < count) this.#unsynced.delete(position);
  }

  losePower(chance: Chance): void {
    this.#batches = this.#batches.filter((_, position) => !this.#unsynced.has(position) || chance.happens(0.5));
    this.#unsynced.clear();
    this.#newestLog = 0;
  }

  /**
   * Corrupts the database by dropping synced batches or flipping a bit. No disk should do this, but the StateDatabase
   * contract allows it. Returns a description of the damage.
   */
  damage(chance: Chance): string {
    const count = this.#batches.length;
    const what = chance.pick(['a run of batches vanishes', 'a byte changes', 'all is gone'] as const);
    if (what === 'all is gone') this.#batches = [];
    const first = chance.below(count);
    if (what === 'a run of batches vanishes') this.#batches.splice(first, chance.within(1, 3));
    const value = what === 'a byte changes' ? chance.pick(this.#batches[first] ?? [])?.value : undefined;
    if (value && value.length > 0) {
      const at = chance.below(value.length);
      value[at] = (value[at] as number) ^ (1 << chance.below(8));
    }
    this.#unsynced.clear();
    return what;
  }

  /** Returns all rows, as a process that opens the database would find them. */
  rows(): Map<string, Row> {
    const rows = new Map<string, Row>();
    for (const changes of this.#batches) applyChanges(rows, changes);
    return rows;
  }
}

export function nameOfRow(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString('latin1');
}

export function applyChanges(rows: Map<string, Row>, changes: readonly RowChange[]): void {
  for (const { key, value } of changes) {
    if (value) rows.set(nameOfRow(key), { key, value });
    else rows.delete(nameOfRow(key));
  }
}
