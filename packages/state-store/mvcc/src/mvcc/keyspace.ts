/**
 * The MVCC keyspace: all keys with all their versions that have not been compacted. The newest version of each key is
 * in the key table, unless it was evicted from memory, and older versions are in the history. There is a single writer,
 * and the caller assigns the revision of every change.
 */
import { assert } from '@flotilla/base';
import type { LeaseTable } from './lease-table.ts';
import { noBytes } from '../encoding/bytes.ts';
import { History, type PageArchive } from './history.ts';
import { KeyHash } from './key-hash.ts';
import { type KeyId, KeyTable, type NewVersion } from './key-table.ts';
import type { KeyVersion } from './key-value.ts';
import { OperationCounts } from './operation-counts.ts';
import { Pins } from './pins.ts';
import { sortByKey } from './sort-by-key.ts';
import { SortedKeys } from './sorted-keys.ts';
import { type Revision, pushSuperseded } from './superseded.ts';
import { ValueEvictor } from './value-evictor.ts';

export interface PutChange extends Revision {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The lease table slot of the lease to attach, or 0 for no lease. */
  readonly leaseSlot: number;
}

/**
 * Callbacks for the start and end of a compaction and of each of its slices, so that the caller can measure their
 * duration.
 */
export interface CompactionObserver {
  began(): void;
  sliceBegan(): void;
  sliceEnded(): void;
  ended(): void;
}

export interface KeyspaceOptions {
  /**
   * The archive from which evicted history pages are read back. Without an archive, the whole history stays in memory
   * and each compaction runs to completion immediately.
   */
  readonly archive?: PageArchive | undefined;
  /**
   * The memory limit in bytes for the newest values of keys. The same limit applies to cached history pages. Default:
   * unlimited.
   */
  readonly valueCacheBytes?: number | undefined;
}

export class Keyspace {
  readonly table = new KeyTable();
  readonly order = new SortedKeys(this.table);
  readonly #hash = new KeyHash(this.table);
  readonly #evictor: ValueEvictor;
  readonly history: History;
  readonly leases: LeaseTable;
  readonly counts = new OperationCounts();
  readonly pins = new Pins();
  /** The revision of the newest change. */
  readonly lastChange = { main: 0, sub: 0 };
  /** The observer of this keyspace's compactions. */
  compactionObserver: CompactionObserver | undefined;

  constructor(leases: LeaseTable, { archive, valueCacheBytes = Infinity }: KeyspaceOptions = {}) {
    this.leases = leases;
    this.history = new History({ archive, cacheMaxBytes: valueCacheBytes });
    this.#evictor = new ValueEvictor(this.table, valueCacheBytes);
  }

  /** Returns the ID of a key that exists, or that was deleted but not yet compacted. Otherwise returns undefined. */
  find(key: Uint8Array): KeyId | undefined {
    return this.#hash.find(key);
  }

  /** Returns the ID of a key that currently exists, or undefined. */
  findLive(key: Uint8Array): KeyId | undefined {
    const id = this.#hash.find(key);
    return id !== undefined && this.table.isLive(id) ? id : undefined;
  }

  /** Adds a new key to the key table, the hash index and the sorted index. */
  #add(key: Uint8Array, newest: NewVersion): KeyId {
    const id = this.table.add(newest);
    this.#hash.add(key, id);
    this.order.insert(key, id);
    return id;
  }

  /** Stores a new version of an existing key. The previous version becomes a superseded one. */
  #supersede(id: KeyId, key: Uint8Array, newest: NewVersion): void {
    const wasLive = this.table.isLive(id);
    pushSuperseded(this.table, id);
    this.table.replace(id, newest);
    const isLive = newest.version !== 0;
    if (wasLive !== isLive) this.order.changeLiveness(key, isLive ? 1 : -1);
  }

  /**
   * Adds one change to the index while the state is being restored. Changes must arrive in revision order. {@link
   * restored} sorts the keys at the end.
   */
  restore(key: Uint8Array, newest: NewVersion): KeyId {
    let id = this.#hash.find(key);
    if (id === undefined) {
      id = this.table.add(newest);
      this.#hash.add(key, id);
    } else {
      pushSuperseded(this.table, id);
      this.table.replace(id, newest);
    }
    this.#changed(newest);
    this.#evictor.makeRoom(newest.end - newest.start);
    return id;
  }

  /** Finishes a restore by building the sorted index of the keys. */
  restored(): void {
    const ids = Uint32Array.from({ length: this.table.rowCount }, (_, id) => id);
    sortByKey(this.table, ids);
    this.order.build(ids);
  }

  /** Removes a deleted key from all indexes, once its tombstone has been compacted. */
  forget(id: KeyId): void {
    const key = this.keyCopy(id);
    this.order.remove(key);
    this.#hash.remove(key);
    this.table.remove(id);
  }

  put(change: PutChange): void {
    const { key, value, main, sub, leaseSlot } = change;
    const { table, leases } = this;
    const id = this.#hash.find(key);
    const isLive = id !== undefined && table.isLive(id);
    const createRevision = isLive ? table.createRevision(id) : main;
    const version = isLive ? table.version(id) + 1 : 1;
    const lease = leases.idOf(leaseSlot);
    const place = this.history.append(change, { key, value, createRevision, modRevision: main, version, lease });
    const { bytes, start, end } = place;
    const keyLength = key.length;
    const newest = { bytes, start, end, keyLength, createRevision, modRevision: main, version, sub, leaseSlot };
    if (id !== undefined) {
      leases.detach(table.leaseSlot(id), id);
      this.#supersede(id, key, newest);
    }
    leases.attach(leaseSlot, id ?? this.#add(key, newest), key);
    this.#changed(newest);
    this.#evictor.makeRoom(end - start);
  }

  /** Deletes a key by writing a tombstone. The key must currently exist. */
  delete(id: KeyId, { main, sub }: Revision): void {
    const { table } = this;
    assert(table.isLive(id), 'a key that does not live is deleted');
    this.leases.detach(table.leaseSlot(id), id);
    const key = this.keyCopy(id);
    const place = this.history.append({ main, sub }, tombstone(key, main));
    const keyLength = key.length;
    const fields = { keyLength, createRevision: 0, modRevision: main, version: 0, sub, leaseSlot: 0 };
    this.#supersede(id, key, { ...place, ...fields });
    this.#changed(fields);
  }

  #changed({ modRevision, sub }: Pick<NewVersion, 'modRevision' | 'sub'>): void {
    this.lastChange.main = modRevision;
    this.lastChange.sub = sub;
  }

  keyCopy(id: KeyId): Uint8Array {
    return Buffer.from(this.table.key(id));
  }
}

function tombstone(key: Uint8Array, modRevision: number): KeyVersion {
  return { key, value: noBytes, createRevision: 0, modRevision, version: 0, lease: 0n };
}
