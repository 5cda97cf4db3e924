/** How strategic merge patch merges lists: of objects, told apart by a key, and of scalars, as sets. */
import { type JsonObject, isRecord } from '@flotilla/base';
import { badRequest } from '../status.ts';
import type { Steps } from '../steps.ts';

/** Items of one list in a patch that may have the same key. Two are usual: a port number for TCP and for UDP. */
const repeatsMax = 100;

interface ObjectListPatch {
  readonly items: readonly unknown[];
  readonly mergeKey: string;
  /** The wished order, as objects that hold the merge key. */
  readonly order: readonly unknown[];
  merge(old: JsonObject, change: JsonObject): Steps<JsonObject>;
  fresh(item: JsonObject): unknown;
}

/** Whether an object has a `$patch` directive. In a list, the directive applies to the item with the same key. */
export function isMarked(value: unknown): boolean {
  return isRecord(value) && value['$patch'] !== undefined;
}

function keyOf(item: unknown, mergeKey: string): unknown {
  if (!isRecord(item) || item[mergeKey] === undefined) {
    throw badRequest(`map: ${JSON.stringify(item)} does not contain declared merge key: ${mergeKey}`);
  }
  return item[mergeKey];
}

function says(item: unknown, directive: string): boolean {
  return isRecord(item) && item['$patch'] === directive;
}

/**
 * Each item of a patch costs as much as the live item that it changes, so one live item may not be changed without end.
 * @throws ApiError BadRequest.
 */
function checkRepeats(items: readonly unknown[], mergeKey: string): void {
  const counts = new Map<unknown, number>();
  for (const item of items) {
    const key = keyOf(item, mergeKey);
    const count = (counts.get(key) ?? 0) + 1;
    counts.set(key, count);
    if (count > repeatsMax) {
      throw badRequest(
        `the patch changes the item with ${mergeKey} ${JSON.stringify(key)} more than ${repeatsMax} times`,
      );
    }
  }
}

/** @throws ApiError BadRequest unless the order names the patch's items, in the same sequence. */
function checkOrder(keys: readonly unknown[], order: readonly unknown[]): void {
  const matched = order.reduce<number>((count, key) => (key === keys[count] ? count + 1 : count), 0);
  if (order.length === 0 || matched >= keys.length) return;
  const [patched, wanted] = [keys, order].map((list) => JSON.stringify(list));
  throw badRequest(`The order in patch list: ${patched} doesn't match $setElementOrder list: ${wanted}`);
}

/** Marks the place of an item that the patch deletes, until the merge is done. */
const deletedItem = Symbol('deleted');

/** Deletions come first, wherever they stand. `{$patch: replace}` makes the other items the whole list. */
export function* mergeObjectLists(target: readonly unknown[], patch: ObjectListPatch): Steps<readonly unknown[]> {
  const { items, mergeKey } = patch;
  const changes = items.filter((item) => !isMarked(item)) as JsonObject[];
  if (items.some((item) => says(item, 'replace'))) return changes.map(patch.fresh);
  checkRepeats(items, mergeKey);
  const mergeKeyOf = (item: unknown): unknown => (isRecord(item) ? item[mergeKey] : undefined);
  const merged = [...target];
  const places = placesByKey(target, mergeKeyOf);
  for (const item of items.filter(isMarked)) {
    if (!says(item, 'delete')) throw badRequest(`Unknown patch type found: ${JSON.stringify(item)}`);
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
  // A patch may merge into the same long list many times.
  yield;
  const left = merged.filter((item) => item !== deletedItem);
  const order = patch.order.map((item) => keyOf(item, mergeKey));
  checkOrder(changes.map(mergeKeyOf), order);
  return ordered(left, { live: target, order, keyOf: mergeKeyOf });
}

/** Returns the positions of the objects with each key. Keys are scalars: an object as a key equals no other, and does not decode later. */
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
 * Kubernetes merges within the live list's memory if that has room, which is up to the next power of two. New items then take the places
 * of repeated ones: `a a b` and `z` give `a z b`, but `a b` and `z` give `z a b`.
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
 * Items that the order names stand in that order. Items it does not know (someone else added them) keep their place relative to
 * the named items that stood before and after them in the live list: each goes before the first named item that followed it there.
 */
function ordered(items: readonly unknown[], { live, order, keyOf }: Ordering): readonly unknown[] {
  const ranks = firstPlaces(order);
  const rank = (item: unknown): number => ranks.get(keyOf(item)) ?? -1;
  const named = items.filter((item) => rank(item) >= 0).sort((a, b) => rank(a) - rank(b));
  const livePlaces = firstPlaces(live.map(keyOf));
  const livePlace = (item: unknown): number => livePlaces.get(keyOf(item)) ?? -1;
  // Items with the same key move to the first of them.
  const others = items.filter((item) => rank(item) < 0).sort((a, b) => livePlace(a) - livePlace(b));
  return merge(named, others, livePlace);
}

function firstPlaces(keys: readonly unknown[]): ReadonlyMap<unknown, number> {
  const places = new Map<unknown, number>();
  for (const [index, key] of keys.entries()) if (!places.has(key)) places.set(key, index);
  return places;
}

/** Merges two lists; one of `others` goes first only if it stood before the next of `named` in the live list. */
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
