/**
 * Builds the fence (fencing token) of a leader that holds only a Lease object. Flotilla's API server accepts a write
 * with such a fence while the Lease shows the same term. Other API servers ignore the fence.
 */
import { type Lease, leaseOfTerm, termOfLease } from '@flotilla/api';
import type { Fence } from './transport.ts';

/** Returns the fence of the term that a stored Lease shows. */
export function leaseFenceOf(lease: Lease): Fence {
  return { key: Buffer.from(termOfLease(lease)), createRevision: Number(lease.metadata.resourceVersion) };
}

export const leaseOfFence = ({ key }: Fence): ReturnType<typeof leaseOfTerm> =>
  leaseOfTerm(Buffer.from(key).toString());
