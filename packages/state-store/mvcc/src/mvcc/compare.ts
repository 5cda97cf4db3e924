/**
 * Evaluates the compares of a txn. A compare on a key range must be true for every key in the range. An empty range
 * counts as one key whose numeric fields are all 0.
 */
import { clampInteger, etcdserverpb, toId } from '@flotilla/wire';
import { noBytes } from '../encoding/bytes.ts';
import { type Slice, endlessSlice, workOf } from './slice.ts';
import type { View } from './view.ts';
import { toKeyInterval } from '../requests/interval.ts';
import type { KeyId } from './key-table.ts';
import type { Keyspace } from './keyspace.ts';

type Compare = etcdserverpb.Compare.$Properties;

const { CompareResult, CompareTarget } = etcdserverpb.Compare;
const unmetered = endlessSlice();

/** Evaluates a compare in one step, as every member must for a txn that writes. The view must be the newest. */
export function holds(view: View, compare: Compare): boolean {
  if (!compare.range_end?.length) return holdsFor(view, compare, view.find(compare.key ?? noBytes), unmetered);
  const { start, end } = toKeyInterval(compare.key, compare.range_end);
  let all: boolean | undefined;
  view.keyspace.order.scanLive(start, end, (id) => (all = holdsFor(view, compare, id, unmetered)));
  return all ?? holdsFor(view, compare, undefined, unmetered);
}

/** Evaluates a compare, and yields when the slice is used up. */
export function* holdsInSlices(view: View, compare: Compare, slice: Slice): Generator<void, boolean> {
  let all: boolean | undefined;
  const interval = toKeyInterval(compare.key, compare.range_end);
  const scan = view.scan(interval, slice, (id) => (all = holdsFor(view, compare, id, slice)));
  while (scan.next().done !== true) if (slice.left <= 0) yield;
  return all ?? holdsFor(view, compare, undefined, slice);
}

/**
 * Returns how many keys the compares of a txn and its nested txns cover, with repetitions. It stops counting beyond
 * `max`. A compare of values counts tenfold, because that is what it costs.
 */
export function countComparedKeys(
  keyspace: Keyspace,
  request: etcdserverpb.TxnRequest.$Properties,
  max: number,
): number {
  let count = 0;
  for (const { key, range_end, target } of request.compare ?? []) {
    if (!range_end?.length || count > max) continue;
    const { start, end } = toKeyInterval(key, range_end);
    count += keyspace.order.countLive(start, end) * (target === CompareTarget.VALUE ? 10 : 1);
  }
  for (const ops of [request.success, request.failure]) {
    for (const op of ops ?? []) if (op.request_txn) count += countComparedKeys(keyspace, op.request_txn, max - count);
  }
  return count;
}

/**
 * Evaluates a compare for one key.
 * @param id the key's ID, or undefined if the key does not exist. A value compare on a missing key always fails.
 */
function holdsFor(view: View, compare: Compare, id: KeyId | undefined, slice: Slice): boolean {
  if (id === undefined && compare.target === CompareTarget.VALUE) return false;
  const difference = differenceOf(view, compare, id, slice);
  switch (compare.result ?? CompareResult.EQUAL) {
    case CompareResult.EQUAL:
      return difference === 0;
    case CompareResult.NOT_EQUAL:
      return difference !== 0;
    case CompareResult.GREATER:
      return difference > 0;
    case CompareResult.LESS:
      return difference < 0;
    default:
      return true;
  }
}

/**
 * Returns a negative number, 0 or a positive number if the key's field is less than, equal to or greater than the
 * compare's operand. An unknown target counts as equal, as in etcd.
 */
function differenceOf(view: View, compare: Compare, id: KeyId | undefined, slice: Slice): number {
  switch (compare.target ?? CompareTarget.VERSION) {
    case CompareTarget.VERSION:
      return (id === undefined ? 0 : view.number(id, 'version', slice)) - clampInteger(compare.version);
    case CompareTarget.CREATE:
      return (id === undefined ? 0 : view.number(id, 'createRevision', slice)) - clampInteger(compare.create_revision);
    case CompareTarget.MOD:
      return (id === undefined ? 0 : view.number(id, 'modRevision', slice)) - clampInteger(compare.mod_revision);
    case CompareTarget.VALUE: {
      const operand = compare.value ?? noBytes;
      slice.left -= workOf.copy(operand.length);
      return Buffer.compare(id === undefined ? noBytes : view.version(id, slice).value, operand);
    }
    case CompareTarget.LEASE: {
      const asked = toId(compare.lease);
      const lease = id === undefined ? 0n : view.lease(id, slice);
      return lease === asked ? 0 : lease < asked ? -1 : 1;
    }
    default:
      return 0;
  }
}
