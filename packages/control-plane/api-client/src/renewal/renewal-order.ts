/** The messages and the memory that the main thread shares with the renewal thread. */
import type { GrpcAccess } from '../transport/election-service.ts';

/** When each thread sent its last successful renewal, in nanoseconds of `process.hrtime`, which all threads share. */
type RenewalTimes = BigInt64Array;

/** The `flotilla.v1` lease of a leader, or the Lease object of a node. */
export type RenewedLease =
  | { readonly type: 'election'; readonly id: bigint }
  | { readonly type: 'object'; readonly namespace: string; readonly name: string; readonly fieldManager: string };

export interface LeaseToRenew {
  /** Identifies the lease in this process. */
  readonly key: number;
  readonly lease: RenewedLease;
  readonly ttlMs: number;
  readonly times: RenewalTimes;
  readonly servers: readonly GrpcAccess[];
}

/** A second `renew` with the same key replaces its servers. */
export type RenewalOrder =
  | ({ readonly type: 'renew' } & LeaseToRenew)
  | { readonly type: 'forget'; readonly key: number };

const slots = { main: 0, worker: 1 } as const;

export function createRenewalTimes(): RenewalTimes {
  return new BigInt64Array(new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT));
}

/** @param ageMs how long ago the renewal was sent */
export function recordRenewal(times: RenewalTimes, thread: keyof typeof slots, ageMs: number): void {
  Atomics.store(times, slots[thread], process.hrtime.bigint() - BigInt(Math.ceil(ageMs * 1e6)));
}

export function msSinceRenewal(times: RenewalTimes): number {
  const now = process.hrtime.bigint();
  return Math.min(...Object.values(slots).map((slot) => Number(now - Atomics.load(times, slot)) / 1e6));
}
