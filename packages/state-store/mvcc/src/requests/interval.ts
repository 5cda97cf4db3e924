/**
 * The key interval of a request, following etcd's convention. An empty range_end means the single key `key`, a
 * range_end of one zero byte means every key from `key` onward, and anything else means [key, range_end).
 */
import { compareBytes, noBytes } from '../encoding/bytes.ts';

export interface Interval {
  readonly start: Uint8Array;
  /** The exclusive end of the interval, or undefined if it has no upper bound. */
  readonly end: Uint8Array | undefined;
  /** True if the request named a single key. The interval is then `[start, start + 0x00)`. */
  readonly isPoint: boolean;
}

export function toKeyInterval(key: Uint8Array | null | undefined, rangeEnd: Uint8Array | null | undefined): Interval {
  const start = key ?? noBytes;
  if (!rangeEnd || rangeEnd.length === 0) return { start, end: keyAfter(start), isPoint: true };
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { start, end: undefined, isPoint: false };
  return { start, end: rangeEnd, isPoint: false };
}

export function intervalContains({ start, end }: Interval, key: Uint8Array): boolean {
  return compareBytes(key, start) >= 0 && (end === undefined || compareBytes(key, end) < 0);
}

/** Returns the smallest key that is greater than `key`. */
function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}
