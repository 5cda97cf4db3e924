/**
 * The simulated on-disk form of a state database: a list of atomic batches. After a power failure, the synced batches
 * survive, and the unsynced batches are lost from a random point onward.
 */
import type { Row, RowChange } from '@flotilla/mvcc';
import type { Chance } from '../environment/chance.ts';
import type { Process } from '../environment/process.ts';

export class StoredDatabase {
  /** The process that holds the database's lock. */
  holder: Process | undefined;
  #batches: (readonly RowChange[])[] = [];
  /** The number of batches that are durable. */
  #durable = 0;

  get batchCount(): number {
    return this.#batches.length;
  }

  copy(): StoredDatabase {
    const copy = new StoredDatabase();
    copy.#batches = [...this.#batches];
    copy.#durable = copy.#batches.length;
    return copy;
  }

  /** Adds a batch that is not yet synced, as if it were only in the page cache. */
  add(changes: readonly RowChange[]): void {
    this.#batches.push(
      changes.map(({ key, value }) => ({ key: new Uint8Array(key), value: value && new Uint8Array(value) })),
    );
  }

  /**
   * Marks the first `count` batches as durable. Call it when a sync ends, with the number of batches at the start of
   * that sync.
   */
  synced(count: number): void {
    this.#durable = Math.max(this.#durable, count);
  }

  losePower(chance: Chance): void {
    this.#batches.length = chance.within(this.#durable, this.#batches.length);
    this.#durable = this.#batches.length;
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
    this.#durable = this.#batches.length;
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
