/** A stable sort that runs in slices. */
import { type Slice, workOf } from '../mvcc/slice.ts';

/** The number of items from which a sort counts as large. */
const manyItems = 1024;

/** Marks a read as one that sorts many items. Returns true if it must now yield, to wait for its turn at that. */
export function beginsLargeSort(count: number, slice: Slice): boolean {
  if (count < manyItems || slice.isSortingMany) return false;
  slice.isSortingMany = true;
  slice.left = 0;
  return true;
}

/**
 * Returns the positions from 0 to `count` in sorted order. Yields when the slice is used up.
 * @param comesFirst returns true if the item at the first position comes strictly before that at the second
 */
export function* sortPositions(
  count: number,
  comesFirst: (a: number, b: number) => boolean,
  slice: Slice,
): Generator<undefined, Uint32Array> {
  let from = new Uint32Array(count);
  let to = new Uint32Array(count);
  for (let at = 0; at < count; at++) from[at] = at;
  for (let width = 1; width < count; width *= 2) {
    for (let start = 0; start < count; start += 2 * width) {
      const middle = Math.min(start + width, count);
      const end = Math.min(middle + width, count);
      for (let at = start, left = start, right = middle; at < end; at++) {
        const takesRight = left === middle || (right < end && comesFirst(from[right] as number, from[left] as number));
        to[at] = from[takesRight ? right++ : left++] as number;
        if ((slice.left -= workOf.key) <= 0) yield;
      }
    }
    [from, to] = [to, from];
  }
  return from;
}
