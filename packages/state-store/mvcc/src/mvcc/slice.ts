/**
 * Meters the work of a long read, which is a generator that yields whenever its slice is used up. Work is counted and
 * not timed, so that slices are the same in every run. One unit takes about 50 ns.
 */

export const workOf = {
  /** Visiting or comparing a key in the index. */
  key: 1,
  /** Finding a version in the history, whose page may have to be loaded from disk and verified. */
  page: 128,
  /** Counting the keys of an interval by the blocks of the index. */
  count: 32,
  /** Setting up one operation of a txn. */
  operation: 32,
  copy: (bytes: number): number => 4 + bytes / 64,
} as const;

/** The work of a whole slice, which takes about two milliseconds. */
export const sliceWork = 32_768;

export interface Slice {
  /** The work that may still be done. The caller sets it before it resumes the generator. */
  left: number;
  /** True while the read sorts so many keys that only a few such reads should run at once. */
  isSortingMany: boolean;
  /** The memory in bytes that the result of the read's last sort takes. */
  heldBytes: number;
}

/** Returns a slice that never ends, for a read that is known to be short or that blocks no client. */
export function endlessSlice(): Slice {
  return { left: Infinity, isSortingMany: false, heldBytes: 0 };
}
