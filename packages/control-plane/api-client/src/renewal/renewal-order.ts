/** Defines the messages that the main thread sends to the renewal thread, and the memory that the two threads share. */
import type { GrpcAccess } from '../transport/election-service.ts';

/**
 * Shared memory with the time at which each thread sent its last successful renewal. Times are in nanoseconds of
 * `process.hrtime`, which is the same clock in all threads.
 */
type RenewalTimes = BigInt64Array;

/** The store member on this machine, as `host:port`, with the paths of the PEM files that its clients need. */
export interface StoreMemberAccess {
  readonly target: string;
  readonly files: Readonly<Record<'ca' | 'cert' | 'key', string>>;
}

/** The lease to renew: either a leader's `flotilla.v1` lease, or a node's Lease object. */
export type RenewedLease =
  | { readonly type: 'election'; readonly id: bigint; readonly storeMember?: StoreMemberAccess | undefined }
  | { readonly type: 'object'; readonly namespace: string; readonly name: string; readonly fieldManager: string };

export interface LeaseToRenew {
  /** A number that identifies the lease within this process. */
  readonly key: number;
  readonly lease: RenewedLease;
  readonly ttlMs: number;
  readonly times: RenewalTimes;
  readonly servers: readonly GrpcAccess[];
}

/**
 * A message from the main thread to the renewal thread. Sending `renew` again with the same key replaces the list of
 * API servers for that lease.
 */
export type RenewalOrder =
  | ({ readonly type: 'renew' } & LeaseToRenew)
  | { readonly type: 'forget'; readonly key: number };

const slots = { main: 0, worker: 1 } as const;

export function createRenewalTimes(): RenewalTimes {
  return new BigInt64Array(new SharedArrayBuffer(2 * BigInt64Array.BYTES_PER_ELEMENT));
}

/**
 * Records in shared memory that a thread has renewed the lease.
 * @param ageMs how many milliseconds ago the renewal request was sent
 */
export function recordRenewal(times: RenewalTimes, thread: keyof typeof slots, ageMs: number): void {
  Atomics.store(times, slots[thread], process.hrtime.bigint() - BigInt(Math.ceil(ageMs * 1e6)));
}

export function msSinceRenewal(times: RenewalTimes): number {
  const now = process.hrtime.bigint();
  return Math.min(...Object.values(slots).map((slot) => Number(now - Atomics.load(times, slot)) / 1e6));
}
