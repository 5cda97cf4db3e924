/**
 * Defines guards. A guard is a condition that a write's transaction checks in addition to the object's own revision,
 * for example that the writer is still the elected leader, that the namespace is not terminating, or that an address is
 * free. If the transaction fails, each guard uses the reads of the failure branch to determine whether it was the
 * cause.
 */
import type { Compare, KeyValue, RangeRequest } from '@flotilla/store-client';

/** The outcome of a guard in a failed transaction. */
export type Verdict =
  /** The guard's condition was true, so the transaction failed for another reason. */
  | 'held'
  /** The guard used outdated data, which it has now discarded. The write must be computed again. */
  | 'retry';

export interface Guard {
  readonly compares: readonly Compare[];
  /** The reads for the transaction's failure branch. Their results are passed to `verdict` in the same order. */
  readonly probes: readonly RangeRequest[];
  /**
   * Determines from the results of `probes` whether this guard caused the transaction to fail.
   * @throws ApiError if the guard's condition is violated and the write must be rejected.
   */
  verdict(found: readonly (readonly KeyValue[])[]): Verdict;
}
