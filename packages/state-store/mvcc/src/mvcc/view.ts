/**
 * A view shows the keyspace as it was at one place in the history, which may lie between two writes of a txn. It stays
 * valid while entries are applied, for as long as its revision is pinned.
 *
 * Example: a txn puts a, reads a and b, and puts b. Its changes are 9.0 and 9.1, so the range reads the view with
 * `main` 9 and `subs` 1. That view has the new a and the old b.
 */
import type { etcdserverpb } from '@flotilla/wire';
import { noBytes } from '../encoding/bytes.ts';
import type { KeyId } from './key-table.ts';
import { type KeyVersion, decodeKeyVersion } from './key-value.ts';
import type { Keyspace } from './keyspace.ts';
import { type Revision, countSupersededUpTo, supersededAt } from './superseded.ts';
import type { Interval } from '../requests/interval.ts';
import { type Slice, workOf } from './slice.ts';

export type RangeRequest = etcdserverpb.RangeRequest.$Properties;

/** A range that has been checked, but not read yet. */
export interface RangeRead {
  readonly view: View;
  readonly request: RangeRequest;
}

/** The response to a range, put or delete. Its key-value pairs are left out, and `read` says where they are. */
export interface Unread {
  readonly header?: etcdserverpb.ResponseHeader.$Properties | null;
  readonly read?: RangeRead | undefined;
}

/** The fields of a version that the index has. */
export type NumberField = 'version' | 'createRevision' | 'modRevision';

const keysPerStep = 1024;

/** Except for `has`, each method that takes a key's ID expects that the key exists in the view. */
export class View {
  readonly keyspace: Keyspace;
  readonly main: number;
  /** How many changes of the revision `main` the view includes. */
  readonly #subs: number;

  constructor(keyspace: Keyspace, main: number, subs = Infinity) {
    this.keyspace = keyspace;
    this.main = main;
    this.#subs = subs;
  }

  /** The revision that must be pinned for this view. */
  get oldestRevision(): number {
    return this.#subs === Infinity ? this.main : this.main - 1;
  }

  /** True if no key has changed since, so that the counts of the sorted index hold for this view. */
  get isNewest(): boolean {
    const { lastChange } = this.keyspace;
    return this.#includes(lastChange.main, lastChange.sub);
  }

  /** Returns the ID of a key that exists in the view, or undefined. */
  find(key: Uint8Array): KeyId | undefined {
    const id = this.keyspace.find(key);
    return id !== undefined && this.has(id) ? id : undefined;
  }

  has(id: KeyId): boolean {
    return this.#hasNewest(id) ? this.keyspace.table.isLive(id) : this.#older(id) !== undefined;
  }

  /**
   * Calls `visit` for the keys of an interval in key order, until it returns false. Yields after each step of keys,
   * and when the slice is used up.
   */
  *scan({ start, end, isPoint }: Interval, slice: Slice, visit: (id: KeyId) => boolean): Generator<void, void> {
    if (isPoint) {
      slice.left -= workOf.key;
      const id = this.find(start);
      if (id !== undefined) visit(id);
      return;
    }
    const { keyspace } = this;
    for (let from = start; ;) {
      let next: KeyId | undefined;
      let keys = 0;
      keyspace.order.scan(from, end, (id) => {
        if (slice.left <= 0 || keys++ === keysPerStep) {
          next = id;
          return false;
        }
        slice.left -= workOf.key;
        return !this.has(id) || visit(id);
      });
      if (next === undefined) return;
      from = keyspace.keyCopy(next);
      yield;
    }
  }

  number(id: KeyId, field: NumberField, slice: Slice): number {
    if (!this.#hasNewest(id)) return this.version(id, slice)[field];
    const { table } = this.keyspace;
    if (field === 'modRevision') return table.modRevision(id);
    return field === 'version' ? table.version(id) : table.createRevision(id);
  }

  lease(id: KeyId, slice: Slice): bigint {
    const { table, leases } = this.keyspace;
    return this.#hasNewest(id) ? leases.idOf(table.leaseSlot(id)) : this.version(id, slice).lease;
  }

  /** Returns the length of the key's encoded version. The newest version need not be read for that. */
  length(id: KeyId, slice: Slice): number {
    return this.#hasNewest(id) ? this.keyspace.table.versionLength(id) : this.bytes(id, slice).length;
  }

  /**
   * Returns the key's version as an encoded `mvccpb.KeyValue`. Its bytes are valid until the keyspace next changes, or
   * for good if they are longer than `lastingBytes`.
   */
  bytes(id: KeyId, slice: Slice): Uint8Array {
    const { table, history } = this.keyspace;
    const isNewest = this.#hasNewest(id);
    if (isNewest && table.valueLength(id) > 0) return table.lendNewest(id);
    const revision = isNewest ? { main: table.modRevision(id), sub: table.sub(id) } : (this.#older(id) as Revision);
    const bytes = history.version(revision);
    slice.left -= workOf.page + workOf.copy(bytes.length);
    return bytes;
  }

  /** Returns the key's version, whose key and value are valid until the keyspace next changes. */
  version(id: KeyId, slice: Slice): KeyVersion {
    return decodeKeyVersion(this.bytes(id, slice));
  }

  /** Like {@link version}, but without the value and the lease. */
  head(id: KeyId, slice: Slice): KeyVersion {
    if (!this.#hasNewest(id)) return { ...this.version(id, slice), value: noBytes, lease: 0n };
    const { table } = this.keyspace;
    return {
      key: table.key(id),
      createRevision: table.createRevision(id),
      modRevision: table.modRevision(id),
      version: table.version(id),
      value: noBytes,
      lease: 0n,
    };
  }

  #hasNewest(id: KeyId): boolean {
    const { table } = this.keyspace;
    return this.#includes(table.modRevision(id), table.sub(id));
  }

  #includes(main: number, sub: number): boolean {
    return main < this.main || (main === this.main && sub < this.#subs);
  }

  /** Returns the revision of the superseded version that the view shows, or undefined if it shows none. */
  #older(id: KeyId): Revision | undefined {
    const { table } = this.keyspace;
    for (let count = countSupersededUpTo(table, id, this.main); count > 0; count--) {
      const found = supersededAt(table, id, count - 1);
      if (this.#includes(found.main, found.sub)) return found.isTombstone ? undefined : found;
    }
    return undefined;
  }
}

/** The state against which a request is checked. */
export interface ReadState {
  readonly keyspace: Keyspace;
  /** The newest revision. */
  readonly revision: number;
  readonly compactRevision: number;
}
