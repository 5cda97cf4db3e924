/**
 * The ledger knows which devices each ResourceClaim occupies. A claim occupies the devices of its stored allocation, and
 * those of every allocation that is *held* for it: by an assumed or nominated pod, or by a write that the informer has
 * not shown yet.
 *
 * Invariant: `usage` is the sum of the distinct allocations of all claims. From the moment when a device is chosen for
 * a claim until the informer shows that claim as deallocated, the device is never free.
 */
import { deepEqual, type resourceV1 as v1 } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { Usage } from './usage.ts';

interface Entry {
  claim: v1.ResourceClaim | undefined;
  /** The number of holders of each held allocation. */
  readonly holds: Map<v1.AllocationResult, number>;
  /** The allocations that `usage` includes. */
  counted: readonly v1.AllocationResult[];
}

interface Written {
  readonly allocation: v1.AllocationResult;
  readonly revision: number;
}

export const resultsOf = (allocation: v1.AllocationResult | undefined): readonly v1.DeviceRequestAllocationResult[] =>
  allocation?.devices?.results ?? [];

const identify = ({ request, driver, pool, device, shareID }: v1.DeviceRequestAllocationResult) =>
  `${request} ${driver}/${pool}/${device} ${shareID}`;

export const allocatesAlike = (a: v1.AllocationResult, b: v1.AllocationResult): boolean =>
  a === b || deepEqual(resultsOf(a).map(identify), resultsOf(b).map(identify));

export class ClaimLedger {
  readonly usage = new Usage();
  /** Called when a write was the last holder of its devices, which no informer event reports. */
  onFreed: (() => void) | undefined;
  readonly #entries = new Map<string, Entry>();
  readonly #written = new Map<string, readonly Written[]>();
  /** The UIDs of the bound pods in the node table that use claims. */
  readonly #present = new Set<string>();
  #followsPods = false;
  /** The highest store revision that the informer has shown. */
  #seen = 0;
  readonly #onChange: (device: v1.DeviceRequestAllocationResult) => void;

  constructor(onChange: (device: v1.DeviceRequestAllocationResult) => void) {
    this.#onChange = onChange;
  }

  claim(key: string): v1.ResourceClaim | undefined {
    return this.#entries.get(key)?.claim;
  }

  /** Returns the claim's stored or held allocation. */
  allocationOf(key: string): v1.AllocationResult | undefined {
    return this.#entries.get(key)?.counted[0];
  }

  isHeld(key: string, allocation: v1.AllocationResult): boolean {
    return this.#entries.get(key)?.holds.has(allocation) === true;
  }

  /** Returns true if an assumed pod counts on the claim's allocation, or a write to the claim is in flight. */
  isAssumed(key: string): boolean {
    const holders = [...(this.#entries.get(key)?.holds.values() ?? [])].reduce((sum, count) => sum + count, 0);
    return holders > (this.#written.get(key)?.length ?? 0);
  }

  put(claim: v1.ResourceClaim): void {
    this.#observe(claim, claim);
  }

  remove(claim: v1.ResourceClaim): void {
    this.#observe(claim, undefined);
  }

  /** Tells the ledger that the informer has reached a revision, possibly without showing every change. */
  reached(revision: number): void {
    this.#seen = Math.max(this.#seen, revision);
    for (const key of this.#written.keys()) this.#releaseSeen(key);
  }

  /** Adds a holder of an allocation (`sign` is 1) or removes one (`sign` is -1). */
  hold(key: string, allocation: v1.AllocationResult, sign: 1 | -1): void {
    const entry = this.#entry(key);
    const count = (entry.holds.get(allocation) ?? 0) + sign;
    if (count > 0) entry.holds.set(allocation, count);
    else entry.holds.delete(allocation);
    this.#recount(key, entry);
  }

  /**
   * Holds an allocation during a write, and afterwards holds what is stored until the informer has shown it.
   * @param write resolves with the claim as it is after the write
   */
  async holdDuring(
    key: string,
    allocation: v1.AllocationResult,
    write: Promise<v1.ResourceClaim | undefined>,
  ): Promise<v1.ResourceClaim | undefined> {
    this.hold(key, allocation, 1);
    try {
      const claim = await write;
      const [stored, revision] = [claim?.status?.allocation, Number(claim?.metadata.resourceVersion)];
      if (stored && revision > this.#seen) {
        this.hold(key, stored, 1);
        this.#written.set(key, [...(this.#written.get(key) ?? []), { allocation: stored, revision }]);
      }
      return claim;
    } finally {
      this.hold(key, allocation, -1);
      if (!this.allocationOf(key)) this.onFreed?.();
    }
  }

  /** Records that a bound pod, which uses the claims in `keys`, has entered or left the node table. */
  countConsumer(uid: string, keys: readonly string[], sign: 1 | -1): void {
    if (sign === 1) this.#present.add(uid);
    else this.#present.delete(uid);
    if (this.#followsPods) for (const key of keys) this.#recount(key, this.#entry(key));
  }

  /**
   * While this is on, a claim counts as deallocated once the pods that it is reserved for have left the node table, as it
   * soon would be. Only simulations and the search for victims may use it, because the devices are not really free.
   * @returns the previous setting
   */
  followPods(isOn: boolean): boolean {
    if (isOn === this.#followsPods) return isOn;
    this.#followsPods = isOn;
    for (const [key, entry] of this.#entries) this.#recount(key, entry);
    return !isOn;
  }

  #observe(seen: v1.ResourceClaim, claim: v1.ResourceClaim | undefined): void {
    const key = keyOf(seen);
    const entry = this.#entry(key);
    entry.claim = claim;
    this.#recount(key, entry);
    this.#seen = Math.max(this.#seen, Number(seen.metadata.resourceVersion) || 0);
    this.#releaseSeen(key);
  }

  #releaseSeen(key: string): void {
    const written = this.#written.get(key);
    if (!written) return;
    const waiting = written.filter(({ revision }) => revision > this.#seen);
    if (waiting.length > 0) this.#written.set(key, waiting);
    else this.#written.delete(key);
    for (const one of written) if (!waiting.includes(one)) this.hold(key, one.allocation, -1);
  }

  #entry(key: string): Entry {
    const entry = this.#entries.get(key) ?? { claim: undefined, holds: new Map(), counted: [] };
    this.#entries.set(key, entry);
    return entry;
  }

  #storedAllocation({ claim }: Entry): v1.AllocationResult | undefined {
    const { allocation, reservedFor = [] } = claim?.status ?? {};
    if (!this.#followsPods || reservedFor.length === 0) return allocation;
    return reservedFor.some(({ resource, uid }) => resource !== 'pods' || this.#present.has(uid))
      ? allocation
      : undefined;
  }

  #recount(key: string, entry: Entry): void {
    const stored = this.#storedAllocation(entry);
    const counted = stored ? [stored] : [];
    for (const held of entry.holds.keys()) if (!counted.some((one) => allocatesAlike(one, held))) counted.push(held);
    this.#countMissing(entry.counted, counted, -1);
    this.#countMissing(counted, entry.counted, 1);
    entry.counted = counted;
    if (!entry.claim && entry.holds.size === 0) this.#entries.delete(key);
  }

  #countMissing(allocations: readonly v1.AllocationResult[], from: readonly v1.AllocationResult[], sign: 1 | -1): void {
    for (const allocation of allocations) {
      if (from.some((one) => allocatesAlike(one, allocation))) continue;
      for (const result of resultsOf(allocation)) {
        this.usage.count(result, sign);
        this.#onChange(result);
      }
    }
  }
}
