/**
 * List merging for strategic merge patch. Lists of objects are merged by a merge key, and lists of scalars are merged
 * as sets.
 */
import { type JsonObject, isRecord, stringifyExactJson } from '@flotilla/base';
import { badRequest } from '../status.ts';
import type { Steps } from '../steps.ts';

/**
 * Maximum number of items with the same merge key in one list of a patch. Two are common, for example the same port
 * number for TCP and for UDP.
 */
const repeatsMax = 100;

interface ObjectListPatch {
  readonly items: readonly unknown[];
  readonly mergeKey: string;
  /** The requested order of the items, as objects that contain the merge key. */
  readonly order: readonly unknown[];
  merge(old: JsonObject, change: JsonObject): Steps<JsonObject>;
  fresh(item: JsonObject): unknown;
}

/**
 * Returns true if a value is an object with a `$patch` directive. In a list, the directive applies to the item with the
 * same merge key.
 */
export function isMarked(value: unknown): boolean {
  return isRecord(value) && value['$patch'] !== undefined;
}

function requireMergeKey(item: unknown, mergeKey: string): unknown {
  if (!isRecord(item) || item[mergeKey] === undefined) {
    throw badRequest(`map: ${stringifyExactJson(item)} does not contain declared merge key: ${mergeKey}`);
  }
  return item[mergeKey];
}

function says(item: unknown, directive: string): boolean {
  return isRecord(item) && item['$patch'] === directive;
}

/**
 * Limits how often a patch may change the same list item, because each change takes time proportional to the size of
 * the existing item.
 * @throws ApiError BadRequest if a merge key appears more than `repeatsMax` times.
 */
function checkRepeats(items: readonly unknown[], mergeKey: string): void {
  const counts = new Map<unknown, number>();
  for (const item of items) {
    const key = requireMergeKey(item, mergeKey);
    const count = (counts.get(key) ?? 0) + 1;
    counts.set(key, count);
    if (count > repeatsMax) {
      throw badRequest(
        `the patch changes the item with ${mergeKey} ${JSON.stringify(key)} more than ${repeatsMax} times`,
      );
    }
  }
}

/**
 * Checks the items of a patch list against its `$setElementOrder` directive.
 * @throws ApiError BadRequest unless `order` is empty or contains all `keys` in the same relative order.
 */
function checkOrder(keys: readonly unknown[], order: readonly unknown[]): void {
  const matched = order.reduce<number>((count, key) => (key === keys[count] ? count + 1 : count), 0);
  if (order.length === 0 || matched >= keys.length) return;
  const [patched, wanted] = [keys, order].map((list) => stringifyExactJson(list));
  throw badRequest(`The order in patch list: ${patched} doesn't match $setElementOrder list: ${wanted}`);
}

/** Like `checkOrder`, for a list that the target lacks, and that is therefore added without merging. */
export function checkAddedList(
  items: readonly unknown[],
  order: readonly unknown[],
  mergeKey: string | undefined,
): void {
  const keyOf = (item: unknown): unknown => (mergeKey !== undefined && isRecord(item) ? item[mergeKey] : item);
  checkOrder(items.filter((item) => !isMarked(item)).map(keyOf), order.map(keyOf));
}

/** Placeholder for a list item that the patch deletes. It keeps the indexes stable until the merge is finished. */
const deletedItem = Symbol('deleted');

/**
 * Merges a patch into a list of objects by merge key. Deletions are applied first, wherever they appear in the patch.
 * If the patch contains `{$patch: replace}`, its other items replace the whole list.
 */
export function* mergeObjectLists(target: readonly unknown[], patch: ObjectListPatch): Steps<readonly unknown[]> {
  const { items, mergeKey } = patch;
  const changes = items.filter((item) => !isMarked(item)) as JsonObject[];
  if (items.some((item) => says(item, 'replace'))) {
    for (const item of changes) requireMergeKey(item, mergeKey);
    return changes.map(patch.fresh);
  }
  checkRepeats(items, mergeKey);
  const mergeKeyOf = (item: unknown): unknown => (isRecord(item) ? item[mergeKey] : undefined);
  const merged = [...target];
  const places = placesByKey(target, mergeKeyOf);
  for (const item of items.filter(isMarked)) {
    if (!says(item, 'delete')) throw badRequest(`Unknown patch type found: ${stringifyExactJson(item)}`);
    const key = mergeKeyOf(item);
    for (const place of places.get(key) ?? []) merged[place] = deletedItem;
    places.delete(key);
  }
  for (const item of changes) {
    const key = mergeKeyOf(item);
    const [at] = places.get(key) ?? [];
    if (at === undefined) places.set(key, [merged.push(patch.fresh(item)) - 1]);
    else merged[at] = yield* patch.merge(merged[at] as JsonObject, item);
  }
  // Yield here so that other work can run, because a patch may merge into the same long list many times.
  yield;
  const left = merged.filter((item) => item !== deletedItem);
  const order = patch.order.map((item) => requireMergeKey(item, mergeKey));
  checkOrder(changes.map(mergeKeyOf), order);
  return ordered(left, { live: target, order, keyOf: mergeKeyOf });
}

/**
 * Maps each merge key to the indexes of the list items that have it. Keys are assumed to be scalars: a key that is an
 * object matches no other key, and fails later in decoding.
 */
function placesByKey(list: readonly unknown[], keyOfItem: (item: unknown) => unknown): Map<unknown, number[]> {
  const places = new Map<unknown, number[]>();
  for (const [index, item] of list.entries()) {
    const key = keyOfItem(item);
    const known = places.get(key);
    if (known) known.push(index);
    else if (isRecord(item)) places.set(key, [index]);
  }
  return places;
}

interface ScalarListPatch {
  readonly items: readonly unknown[] | undefined;
  readonly deleted: readonly unknown[];
  readonly order: readonly unknown[] | undefined;
}

export function mergeScalarLists(
  target: readonly unknown[],
  { items, deleted, order = items }: ScalarListPatch,
): readonly unknown[] {
  const gone = new Set(deleted);
  const kept = target.filter((item) => !gone.has(item));
  if (!order) return kept;
  checkOrder(items ?? [], order);
  const merged = items ? [...new Set([...kept, ...items])] : kept;
  return ordered(merged, { live: inPlaceOfRepeats(target, items ?? []), order, keyOf: (item) => item });
}

/**
 * Reproduces an ordering quirk of Kubernetes. Kubernetes merges in place if the Go slice that holds the live list has
 * enough capacity, which is its length rounded up to a power of two. New items then take the positions of duplicates:
 * merging `z` into `a a b` gives `a z b`, but merging `z` into `a b` gives `z a b`.
 */
function inPlaceOfRepeats(live: readonly unknown[], items: readonly unknown[]): readonly unknown[] {
  if (live.length + items.length > 2 ** Math.ceil(Math.log2(live.length))) return live;
  const [places, left] = [firstPlaces(live), [...items]];
  return live.map((item, index) => (places.get(item) === index ? item : (left.pop() ?? item)));
}

interface Ordering {
  readonly live: readonly unknown[];
  readonly order: readonly unknown[];
  keyOf(item: unknown): unknown;
}

/**
 * Sorts a merged list. Items named in `order` appear in that order. An item that is not named, typically one added by
 * another client, keeps its relative position: it is placed before the first named item that followed it in the live
 * list.
 */
function ordered(items: readonly unknown[], { live, order, keyOf }: Ordering): readonly unknown[] {
  const ranks = firstPlaces(order);
  const rank = (item: unknown): number => ranks.get(keyOf(item)) ?? -1;
  const named = items.filter((item) => rank(item) >= 0).sort((a, b) => rank(a) - rank(b));
  const livePlaces = firstPlaces(live.map(keyOf));
  const livePlace = (item: unknown): number => livePlaces.get(keyOf(item)) ?? -1;
  // The items that `order` does not name are sorted by their position in the live list. Items with the same key are
  // grouped at the position of the first one.
  const others = items.filter((item) => rank(item) < 0).sort((a, b) => livePlace(a) - livePlace(b));
  return merge(named, others, livePlace);
}

function firstPlaces(keys: readonly unknown[]): ReadonlyMap<unknown, number> {
  const places = new Map<unknown, number>();
  for (const [index, key] of keys.entries()) if (!places.has(key)) places.set(key, index);
  return places;
}

/**
 * Interleaves two lists. An item of `others` is placed before the next item of `named` only if it preceded that item in
 * the live list.
 */
function merge(
  named: readonly unknown[],
  others: readonly unknown[],
  livePosition: (item: unknown) => number,
): readonly unknown[] {
  const result: unknown[] = [];
  let next = 0;
  for (const item of named) {
    const place = livePosition(item);
    while (next < others.length && place >= 0 && livePosition(others[next]) < place) result.push(others[next++]);
    result.push(item);
  }
  return [...result, ...others.slice(next)];
}
