/**
 * Sorts key IDs by their keys, and handles a million in a fraction of a second. Three bytes of each key and its
 * position are packed into one number, and the numbers are sorted natively. IDs with the same three bytes are then
 * sorted recursively by the bytes that follow.
 */
import type { KeyId, KeyTable } from './key-table.ts';

const bytesPerRound = 3;
/**
 * For sorting, three bytes of a key and the array position of the key's ID are packed into one number. This constant is
 * the number of positions that can be encoded. It exceeds the number of IDs that fit in memory. With 257 values per key
 * byte (0 means that the key has ended), the packed numbers stay safe integers.
 */
const placeCount = 2 ** 28;
const fewIds = 12;

/**
 * Sorts `ids` in place by their keys.
 * @param from the length of a prefix that all the keys are known to share
 */
export function sortByKey(table: KeyTable, ids: Uint32Array, from = 0): void {
  if (ids.length <= fewIds) return sortFew(table, ids);
  const depth = sharedLength(table, ids, from);
  const numbers = new Float64Array(ids.length);
  for (let i = 0; i < ids.length; i++) numbers[i] = threeBytes(table, ids[i] as KeyId, depth) * placeCount + i;
  numbers.sort();
  const unsorted = ids.slice();
  let runStart = 0;
  let runBytes = -1;
  for (let i = 0; i < ids.length; i++) {
    const bytes = Math.floor((numbers[i] as number) / placeCount);
    ids[i] = unsorted[(numbers[i] as number) - bytes * placeCount] as KeyId;
    if (bytes === runBytes) continue;
    if (i - runStart > 1) sortByKey(table, ids.subarray(runStart, i), depth + bytesPerRound);
    runStart = i;
    runBytes = bytes;
  }
  if (ids.length - runStart > 1) sortByKey(table, ids.subarray(runStart), depth + bytesPerRound);
}

/** Sorts a short list of IDs by key, using insertion sort. */
function sortFew(table: KeyTable, ids: Uint32Array): void {
  for (let i = 1; i < ids.length; i++) {
    const id = ids[i] as KeyId;
    const key = table.key(id);
    let at = i;
    for (; at > 0 && table.compareKey(ids[at - 1] as KeyId, key) > 0; at--) ids[at] = ids[at - 1] as KeyId;
    ids[at] = id;
  }
}

/** Returns the length of the prefix that all the keys share. */
function sharedLength(table: KeyTable, ids: Uint32Array, from: number): number {
  const first = table.key(ids[0] as KeyId);
  let shared = first.length;
  for (const id of ids) {
    const memory = table.memoryOf(id);
    const start = table.keyStart(id);
    const end = Math.min(shared, table.keyLength(id));
    let length = from;
    while (length < end && memory[start + length] === first[length]) length++;
    shared = length;
  }
  return shared;
}

/**
 * Packs three bytes of a key, starting at `from`, into a base-257 number that sorts like the bytes. A digit is 0 if the
 * key ends before that byte.
 */
function threeBytes(table: KeyTable, id: KeyId, from: number): number {
  const memory = table.memoryOf(id);
  const start = table.keyStart(id);
  const end = start + table.keyLength(id);
  let number = 0;
  for (let at = start + from; at < start + from + bytesPerRound; at++) {
    number = number * 257 + (at < end ? (memory[at] as number) + 1 : 0);
  }
  return number;
}
