/**
 * Selects the keys that a Range request returns. Its filters, sort order and limit work on the index, so no value is
 * read for a key that is not sent, unless the request sorts by value.
 */
import { clampInteger, etcdserverpb } from '@flotilla/wire';
import { noBytes } from '../encoding/bytes.ts';
import type { KeyId } from '../mvcc/key-table.ts';
import type { KeyVersion } from '../mvcc/key-value.ts';
import { type Rejection, storeRejection } from '../requests/errors.ts';
import { toKeyInterval } from '../requests/interval.ts';
import { Ranking } from './ranking.ts';
import { type Slice, workOf } from '../mvcc/slice.ts';
import type { RangeRead, RangeRequest, ReadState } from '../mvcc/view.ts';

export type RangeResponse = etcdserverpb.RangeResponse.$Properties;

export interface Totals {
  /** The number of keys in the interval, regardless of the filters and the limit. */
  readonly count: number;
  readonly more: boolean;
}

/** Yields the selected keys in batches. After each step, the caller must pause if the slice is used up. */
type Selection = Generator<ArrayLike<KeyId> | undefined, Totals>;

const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;

/**
 * Returns the revision at which a Range request reads, where a requested revision of 0 or less means the newest.
 * Returns a rejection if the revision is compacted or in the future.
 */
export function resolveReadRevision(state: ReadState, request: RangeRequest): number | Rejection {
  const asked = clampInteger(request.revision);
  if (asked > state.revision) return storeRejection('futureRevision');
  const revision = asked <= 0 ? state.revision : asked;
  return revision < state.compactRevision ? storeRejection('compacted') : revision;
}

/** Returns true if the keys are sent in another order than ascending by key. */
export function isSorted({ sort_order, sort_target, count_only }: RangeRequest): boolean {
  return count_only !== true && (sort_order === SortOrder.DESCEND || Boolean(sort_target));
}

/** Returns true if the request asks for one key with its value, which `encodePoint` can answer. */
export function isPlainPoint(request: RangeRequest): boolean {
  return !request.range_end?.length && !request.keys_only && !request.count_only && !hasFilters(request);
}

function hasFilters(request: RangeRequest): boolean {
  const { min_mod_revision, max_mod_revision, min_create_revision, max_create_revision } = request;
  return Boolean(
    clampInteger(min_mod_revision) ||
    clampInteger(max_mod_revision) ||
    clampInteger(min_create_revision) ||
    clampInteger(max_create_revision),
  );
}

/** Returns the request's limit, or Infinity if it has none. */
export function limitOf(request: RangeRequest): number {
  const limit = clampInteger(request.limit);
  return limit > 0 ? limit : Infinity;
}

export function* selectKeys({ view, request }: RangeRead, slice: Slice): Selection {
  const isCount = request.count_only === true;
  const limit = isCount ? 0 : limitOf(request);
  const passes = filterOf({ view, request }, slice);
  const ranking = isSorted(request) ? new Ranking({ view, request }, limit, slice) : undefined;
  // One key beyond the limit shows that there are more. With a sort target but no sort order, etcd sorts only these.
  const wanted = isCount ? 0 : ranking && (passes || request.sort_order) ? Infinity : limit + 1;
  const interval = toKeyInterval(request.key, request.range_end);
  let batch: KeyId[] = [];
  let count = 0;
  let passed = 0;
  const scan = view.scan(interval, slice, (id) => {
    if (passed === wanted && !interval.isPoint && view.isNewest) {
      count += view.keyspace.order.countLive(view.keyspace.table.key(id), interval.end);
      slice.left -= workOf.count;
      return false;
    }
    count++;
    if (passed === wanted || (passes && !passes(id))) return true;
    passed++;
    if (ranking) ranking.add(id);
    else if (passed <= limit) batch.push(id);
    return true;
  });
  while (scan.next().done !== true) {
    yield batch;
    batch = [];
    if (ranking) yield* ranking.trim();
  }
  yield ranking ? yield* ranking.first() : batch;
  return { count, more: passed > limit };
}

/** Returns the test for the request's revision filters, or undefined if it has none. */
function filterOf({ view, request }: RangeRead, slice: Slice): ((id: KeyId) => boolean) | undefined {
  if (!hasFilters(request)) return undefined;
  const minMod = clampInteger(request.min_mod_revision);
  const maxMod = clampInteger(request.max_mod_revision);
  const minCreate = clampInteger(request.min_create_revision);
  const maxCreate = clampInteger(request.max_create_revision);
  return (id) =>
    isWithin(view.number(id, 'modRevision', slice), minMod, maxMod) &&
    isWithin(view.number(id, 'createRevision', slice), minCreate, maxCreate);
}

function isWithin(value: number, min: number, max: number): boolean {
  return value >= min && (max === 0 || value <= max);
}

/**
 * Returns what a `keys_only` request shows of a key: no value, and the lease only if it sorts by value. This matches
 * etcd 3.7 and later, which serve the other requests from the index.
 */
export function withoutValue({ view, request }: RangeRead, id: KeyId, slice: Slice): KeyVersion {
  if (request.sort_target !== SortTarget.VALUE) return view.head(id, slice);
  return { ...view.version(id, slice), value: noBytes };
}

/** Returns a copy of what a range shows of a key. */
export function copyVersion(read: RangeRead, id: KeyId, slice: Slice): KeyVersion {
  const found = read.request.keys_only === true ? withoutValue(read, id, slice) : read.view.version(id, slice);
  return { ...found, key: Buffer.from(found.key), value: Buffer.from(found.value) };
}

/** Yields each key that a range returns, and undefined when the slice is used up. */
export function* readKeys(read: RangeRead, slice: Slice): Generator<KeyId | undefined, Totals> {
  const selection = selectKeys(read, slice);
  for (let step = selection.next(); ; step = selection.next()) {
    if (step.done === true) return step.value;
    const ids = step.value ?? [];
    for (let i = 0; i < ids.length; i++) {
      yield ids[i];
      if (slice.left <= 0) yield;
    }
    if (slice.left <= 0) yield;
  }
}
