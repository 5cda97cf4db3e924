/**
 * Rejects request bodies with a huge number of empty list items early. `{},` takes three bytes, so one body can hold a
 * million empty containers. Each would be defaulted, tracked in `managedFields` and passed through admission, only to
 * be rejected for its missing name. To avoid that work, such an object is first validated with most of its empty items
 * removed.
 */
import { isRecord } from '@flotilla/base';
import type { KubeObject } from '../object.ts';
import { deepEqual } from '../object-rules.ts';
import { decode } from '../schema/decode.ts';
import type { Model, Schema } from '../schema/schema.ts';
import { invalidObject } from '../status.ts';
import type { Target } from './target.ts';

const manyEmptyItems = 50_000;
/** The shortest body that can contain `manyEmptyItems` empty items. Shorter bodies skip the check. */
const manyEmptyItemsMinLength = 3 * manyEmptyItems;
/**
 * An object with a huge number of empty list items is validated early, with most of them removed. This is how many
 * empty items of each type are kept. Validation of a list stops before it reaches this many invalid items anyway.
 */
const keptOfEachType = 2_000;
/**
 * An object with a huge number of empty list items is rejected before admission only if it has more validation errors
 * than this. If it has fewer, the empty items are not the cause, and admission might still fix the errors.
 */
const manyErrors = 1_000;

/** Errors in these fields are ignored, because the object's name and namespace may not have been filled in yet. */
const identityFields = /^metadata\.name(?:space)?$/u;

/** For each item model: its decoded empty value, and the number of empty items seen so far. */
type Counts = Map<Model, { readonly empty: unknown; count: number }>;

/**
 * Rejects an object early if it has a huge number of empty list items that are invalid.
 * @param object the object decoded from `body`.
 * @throws ApiError Invalid if the object is rejected.
 */
export function checkManyEmptyItems(object: KubeObject, body: string, { kind, name }: Target): void {
  // Custom resources do not need the check for huge numbers of empty list items, because their validation stops early
  // and the amount of defaulting is limited.
  if (body.length < manyEmptyItemsMinLength || !kind.codec.isCompiled) return;
  const counts: Counts = new Map();
  const thinned = withFewEmptyItems(kind.model, object, counts) as KubeObject;
  if ([...counts.values()].reduce((sum, { count }) => sum + count, 0) <= manyEmptyItems) return;
  const { resource } = kind;
  const prepared = resource.strategy.prepareForCreate(resource.defaults(kind.toStored(thinned)));
  const errors = resource.validate(prepared).filter(({ field }) => !identityFields.test(field));
  if (errors.length > manyErrors) throw invalidObject(kind, name || object.metadata.name, errors);
}

/**
 * Returns `value` with surplus empty items removed from its lists. The first `keptOfEachType` empty items of each type
 * are kept. The first item of a list is always kept. Dropping an empty item causes no new errors, because nothing can
 * refer to it.
 */
function withFewEmptyItems(schema: Schema, value: unknown, counts: Counts): unknown {
  if (schema.type === 'list' && schema.items.type === 'model' && Array.isArray(value)) {
    const model = schema.items;
    const seen = counts.get(model) ?? { empty: decode(model, {}).object, count: 0 };
    counts.set(model, seen);
    const kept = value.filter(
      (item, index) => !deepEqual(item, seen.empty) || ++seen.count <= keptOfEachType || index === 0,
    );
    return kept.map((item) => withFewEmptyItems(model, item, counts));
  }
  if (schema.type !== 'model' || !isRecord(value)) return value;
  let copy: Record<string, unknown> | undefined;
  for (const key in value) {
    const field = schema.fields[key];
    const inner = field && withFewEmptyItems(field.schema, value[key], counts);
    if (field && inner !== value[key]) (copy ??= { ...value })[key] = inner;
  }
  return copy ?? value;
}
