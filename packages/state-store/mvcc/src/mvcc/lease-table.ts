/**
 * The replicated table of leases and their attached keys. It does not track time: only a revoke entry ends a lease, and
 * a lease's remaining time is the value from its last checkpoint.
 *
 * Invariant: a live key's lease slot is either 0 or the slot of a lease that lists the key.
 */
import { assert } from '@flotilla/base';
import { compareBytes } from '../encoding/bytes.ts';
import type { KeyId } from './key-table.ts';

export interface Lease {
  readonly id: bigint;
  /** The granted TTL, in seconds. */
  readonly ttlSeconds: number;
  /** The remaining time at the last checkpoint, at most the TTL. The full TTL if there is no checkpoint. */
  readonly remainingMs: number;
}

/** Returns a lease whose remaining time is its full TTL. */
export function wholeLease({ id, ttlSeconds }: Pick<Lease, 'id' | 'ttlSeconds'>): Lease {
  return { id, ttlSeconds, remainingMs: ttlSeconds * 1000 };
}

/** A read-only view of the leases in the applied state. */
export interface LeaseView {
  readonly size: number;
  get(id: bigint): Lease | undefined;
  /** Returns the keys attached to a lease, in sorted order. Returns an empty list if the lease is unknown. */
  keys(id: bigint): readonly Uint8Array[];
  /**
   * Returns true if `isAllowed` holds for every key of a lease. It is first asked about a range around all the keys,
   * which usually settles the matter at once.
   */
  allKeysAre(id: bigint, isAllowed: (keys: { key: Uint8Array; range_end?: Uint8Array }) => boolean): boolean;
  /** Returns all leases, sorted by ID. */
  list(): readonly Lease[];
}

/** A lease with its attached keys and its slot, which is the number by which keys refer to the lease. */
export interface LeaseRecord extends Lease {
  remainingMs: number;
  readonly slot: number;
  readonly keyIds: Set<KeyId>;
  /** No attached key lies outside these two. They are only tracked once somebody has asked for them. */
  bounds: { first: Uint8Array; last: Uint8Array } | undefined;
}

/** Callbacks for every grant, checkpoint and revoke. They run while the entry is applied. */
export interface LeaseObserver {
  granted(lease: Lease): void;
  /** Called when a checkpoint has changed the lease's remaining time. */
  checkpointed(lease: Lease): void;
  revoked(id: bigint): void;
}

export class LeaseTable {
  readonly #byId = new Map<bigint, LeaseRecord>();
  /** The leases by slot. Slot 0 is always empty, and stands for keys without a lease. */
  readonly #bySlot: (LeaseRecord | undefined)[] = [undefined];
  readonly #freeSlots: number[] = [];
  readonly #observers = new Set<LeaseObserver>();

  get size(): number {
    return this.#byId.size;
  }

  get(id: bigint): LeaseRecord | undefined {
    return this.#byId.get(id);
  }

  all(): LeaseRecord[] {
    return [...this.#byId.values()];
  }

  list(): LeaseRecord[] {
    return this.all().sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** Returns the ID of the lease in a slot, or 0n for slot 0 (no lease). */
  idOf(slot: number): bigint {
    if (slot === 0) return 0n;
    const lease = this.#bySlot[slot];
    assert(lease !== undefined, 'a key is attached to a lease that is gone');
    return lease.id;
  }

  grant({ id, ttlSeconds, remainingMs }: Lease): void {
    assert(!this.#byId.has(id), 'a lease is granted twice');
    const slot = this.#freeSlots.pop() ?? this.#bySlot.length;
    const lease = { id, ttlSeconds, remainingMs, slot, keyIds: new Set<KeyId>(), bounds: undefined };
    this.#byId.set(id, lease);
    this.#bySlot[slot] = lease;
    for (const observer of this.#observers) observer.granted(lease);
  }

  /** Sets the remaining time of a lease. */
  checkpoint(lease: LeaseRecord, remainingMs: number): void {
    lease.remainingMs = Math.min(remainingMs, lease.ttlSeconds * 1000);
    for (const observer of this.#observers) observer.checkpointed(lease);
  }

  /** Removes a lease. Its keys must already have been deleted. */
  remove(lease: LeaseRecord): void {
    assert(lease.keyIds.size === 0, 'a lease is removed while keys are attached');
    this.#byId.delete(lease.id);
    this.#bySlot[lease.slot] = undefined;
    this.#freeSlots.push(lease.slot);
    for (const observer of this.#observers) observer.revoked(lease.id);
  }

  attach(slot: number, id: KeyId, key: Uint8Array): void {
    const lease = this.#bySlot[slot];
    lease?.keyIds.add(id);
    if (lease?.bounds) widen(lease, key);
  }

  detach(slot: number, key: KeyId): void {
    if (slot !== 0) this.#bySlot[slot]?.keyIds.delete(key);
  }

  observe(observer: LeaseObserver): () => void {
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }
}

function widen(lease: LeaseRecord, key: Uint8Array): void {
  const bounds = (lease.bounds ??= { first: Uint8Array.from(key), last: Uint8Array.from(key) });
  if (compareBytes(key, bounds.first) < 0) bounds.first = Uint8Array.from(key);
  else if (compareBytes(key, bounds.last) > 0) bounds.last = Uint8Array.from(key);
}

/** Returns a copy of a lease, which later changes do not affect. */
export function plainLease({ id, ttlSeconds, remainingMs }: Lease): Lease {
  return { id, ttlSeconds, remainingMs };
}

/**
 * Returns a read-only view of a lease table.
 * @param keyOf returns the key that has the given ID, as a view
 */
export function viewLeases(table: LeaseTable, keyOf: (id: KeyId) => Uint8Array): LeaseView {
  return {
    get size() {
      return table.size;
    },
    get(id) {
      const lease = table.get(id);
      return lease && plainLease(lease);
    },
    keys: (id) => [...(table.get(id)?.keyIds ?? [])].map((key) => Buffer.from(keyOf(key))).sort(compareBytes),
    allKeysAre(id, isAllowed) {
      const lease = table.get(id);
      if (!lease) return true;
      const { bounds } = lease;
      if (bounds && isAllowed({ key: bounds.first, range_end: Buffer.concat([bounds.last, Buffer.of(0)]) }))
        return true;
      lease.bounds = undefined;
      let allAre = true;
      for (const keyId of lease.keyIds) {
        const key = keyOf(keyId);
        widen(lease, key);
        allAre &&= isAllowed({ key });
      }
      return allAre;
    },
    list: () => table.list().map(plainLease),
  };
}
