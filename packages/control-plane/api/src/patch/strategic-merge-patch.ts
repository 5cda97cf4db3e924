/**
 * Implements strategic merge patch (`util/strategicpatch` in apimachinery), on which `kubectl apply` relies. It is a
 * merge patch that uses the schema to decide which lists are merged item by item, and by which key. Fields that are not
 * in the schema are handled as in a JSON merge patch.
 *
 * A patch may contain these directives: `$patch: replace|delete` in an object or list item, `$retainKeys: […]`,
 * `$setElementOrder/<list>` and `$deleteFromPrimitiveList/<list>`.
 *
 *     containers: [{name: a, image: 1}, {name: b}]   patched with
 *     containers: [{name: a, image: 2}, {name: b, $patch: delete}, {name: c}]   gives
 *     containers: [{name: a, image: 2}, {name: c}]
 */
import { type JsonObject, isRecord, stringifyExactJson } from '@flotilla/base';
import { getOwnEntry } from '../object-rules.ts';
import { badRequest } from '../status.ts';
import { type Steps, atOnce } from '../steps.ts';
import type { Field, Model, Schema } from '../schema/schema.ts';
import { checkAddedList, isMarked, mergeObjectLists, mergeScalarLists } from './strategic-lists.ts';

/**
 * The merge yields after each map that has more than this many keys, so that other work can run. A patch may merge into
 * the same large map many times, which takes long.
 */
const manyKeys = 1_000;
const patchDirective = '$patch';
const retainKeysDirective = '$retainKeys';
const setOrderPrefix = '$setElementOrder/';
const deleteItemsPrefix = '$deleteFromPrimitiveList/';

/** Returns the fields of a model schema, or no fields if the schema is unknown or is not a model. */
function fieldsOf(schema: Schema | undefined): Readonly<Record<string, Field>> {
  return schema?.type === 'model' ? schema.fields : {};
}

function schemaOfKey(schema: Schema | undefined, key: string): Schema | undefined {
  if (schema?.type === 'map') return schema.values;
  const fields = fieldsOf(schema);
  return Object.hasOwn(fields, key) ? fields[key]?.schema : undefined;
}

function listDirective(patch: JsonObject, key: string): readonly unknown[] | undefined {
  if (!Object.hasOwn(patch, key)) return undefined;
  const value = patch[key];
  if (!Array.isArray(value)) throw badRequest(`${key} in the patch must be a list`);
  return value as readonly unknown[];
}

/**
 * Recursively removes null fields and merge directives from a patch value, so that the value can be added to the target
 * as it is.
 */
function withoutDirectives(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutDirectives);
  if (!isRecord(value)) return value;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([key, inner]) => inner !== null && !isDirective(key))
      .map(([key, inner]) => [key, withoutDirectives(inner)]),
  );
}

/**
 * Recursively removes all objects that have a `$patch` directive. This is for patch values without a counterpart in the
 * target, where there is nothing to replace or delete.
 */
function withoutMarked(value: unknown): unknown {
  if (Array.isArray(value)) return value.filter((item) => !isMarked(item)).map(withoutMarked);
  if (!isRecord(value)) return value;
  const kept = Object.entries(value).filter(([, inner]) => !isMarked(inner));
  return Object.fromEntries(kept.map(([key, inner]) => [key, withoutMarked(inner)]));
}

function isDirective(key: string): boolean {
  return (
    key === patchDirective ||
    key === retainKeysDirective ||
    key.startsWith(setOrderPrefix) ||
    key.startsWith(deleteItemsPrefix)
  );
}

/**
 * Returns the target with only the keys that the patch lists in `$retainKeys`, if it has that directive.
 * @throws ApiError BadRequest if the patch sets a key that `$retainKeys` does not list.
 */
function retained(target: JsonObject, patch: JsonObject): JsonObject {
  const keys = listDirective(patch, retainKeysDirective);
  if (keys === undefined) return target;
  const keep = new Set(keys);
  for (const [key, value] of Object.entries(patch)) {
    if (!isDirective(key) && value !== null && !keep.has(key)) {
      throw badRequest(`$retainKeys directive must contain all the keys in the patch: ${key} is missing`);
    }
  }
  return Object.fromEntries(Object.entries(target).filter(([key]) => keep.has(key)));
}

function* mergeList(
  target: readonly unknown[],
  patch: JsonObject,
  { key, field }: { readonly key: string; readonly field: Field | undefined },
): Steps<unknown> {
  const given = patch[key];
  const items: readonly unknown[] = Array.isArray(given) ? given : [];
  const { patchStrategy = '', patchMergeKey } = field?.merging ?? {};
  const deleted = listDirective(patch, `${deleteItemsPrefix}${key}`) ?? [];
  if (!patchStrategy.includes('merge')) {
    const gone = new Set(deleted);
    return given === undefined ? target.filter((item) => !gone.has(item)) : items;
  }
  const order = listDirective(patch, `${setOrderPrefix}${key}`);
  if (patchMergeKey === undefined)
    return mergeScalarLists(target, { items: given === undefined ? undefined : items, deleted, order });
  const itemSchema = field?.schema.type === 'list' ? field.schema.items : undefined;
  return yield* mergeObjectLists(target, {
    items,
    order: order ?? items.filter((item) => !isMarked(item)),
    mergeKey: patchMergeKey,
    merge: (old, change) => mergeObject(itemSchema, old, change),
    fresh: withoutDirectives,
  });
}

/**
 * Returns the keys that a patch affects, either directly or through a `$setElementOrder` or `$deleteFromPrimitiveList`
 * directive.
 */
function patchedKeys(patch: JsonObject): Set<string> {
  const keys = Object.keys(patch).flatMap((key) => {
    if (key.startsWith(setOrderPrefix)) return [key.slice(setOrderPrefix.length)];
    if (key.startsWith(deleteItemsPrefix)) return [key.slice(deleteItemsPrefix.length)];
    return isDirective(key) ? [] : [key];
  });
  return new Set(keys);
}

function* mergeKey(
  schema: Schema | undefined,
  { old, patch, key }: { readonly old: unknown; readonly patch: JsonObject; readonly key: string },
): Steps<unknown> {
  const value = patch[key];
  const field = getOwnEntry(fieldsOf(schema), key);
  if (Array.isArray(old) && (Array.isArray(value) || value === undefined))
    return yield* mergeList(old, patch, { key, field });
  if (value === undefined) return old;
  if (isRecord(old) && isRecord(value))
    return field?.merging.patchStrategy === 'replace'
      ? value
      : yield* mergeObject(schemaOfKey(schema, key), old, value);
  if (Array.isArray(value) && field?.merging.patchStrategy?.includes('merge'))
    checkAddedList(value, listDirective(patch, `${setOrderPrefix}${key}`) ?? [], field.merging.patchMergeKey);
  return isMarked(value) ? undefined : withoutDirectives(withoutMarked(value));
}

function* mergeObject(schema: Schema | undefined, target: JsonObject, patch: JsonObject): Steps<JsonObject> {
  const directive = patch[patchDirective];
  if (directive === 'delete') return {};
  if (directive === 'replace') return withoutDirectives(patch) as JsonObject;
  if (directive !== undefined) throw badRequest(`Unknown patch type found: ${stringifyExactJson(directive)}`);
  const merged = new Map(Object.entries(retained(target, patch)));
  for (const key of patchedKeys(patch)) {
    const value = patch[key] === null ? undefined : yield* mergeKey(schema, { old: merged.get(key), patch, key });
    if (value === undefined) merged.delete(key);
    else merged.set(key, value);
  }
  if (merged.size > manyKeys) yield;
  return Object.fromEntries(merged);
}

/** Returns the patched JSON without mutating `target`. Throws BadRequest on invalid directives. */
export function applyStrategicMergePatch(model: Model, target: unknown, patch: JsonObject): JsonObject {
  return atOnce(strategicMergeInSteps(model, target, patch));
}

/** A generator version of `applyStrategicMergePatch`. It yields between steps, so that other work can run. */
export function strategicMergeInSteps(model: Model, target: unknown, patch: JsonObject): Steps<JsonObject> {
  return mergeObject(model, isRecord(target) ? target : {}, patch);
}
