/**
 * Runs operations with a slow start: in batches of 1, 2, 4, and so on up to 64. Each batch finishes before the next one
 * starts, and no more batches run after a failure.
 */

const largestBatch = 64;

/**
 * Calls `act` for each item, in batches of increasing size, and stops after the first batch that has a failure.
 * @returns the first error, if any
 */
export async function slowStart<T>(items: readonly T[], act: (item: T) => Promise<void>): Promise<Error | undefined> {
  let start = 0;
  for (let size = 1; start < items.length; size = Math.min(2 * size, largestBatch)) {
    const outcomes = await Promise.allSettled(items.slice(start, start + size).map(act));
    start += size;
    const failed = outcomes.find((outcome) => outcome.status === 'rejected');
    if (failed) return failed.reason instanceof Error ? failed.reason : new Error(String(failed.reason));
  }
  return undefined;
}

/** Maximum number of pods that one reconcile creates or deletes, regardless of how many replicas the owner requests. */
export const burstMax = 500;
