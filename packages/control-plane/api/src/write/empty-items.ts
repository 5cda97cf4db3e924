/**
 * `{}` takes three bytes of a list, so a body can hold a million containers. Each would get defaults and owners and pass through admission,
 * only to be rejected for its missing name. So an object with very many empty items is first validated with a few of them.
 */
import { isRecord } from '@flotilla/base';
import type { KubeObject } from '../object.ts';
import { deepEqual } from '../object-rules.ts';
import { decode } from '../schema/decode.ts';
import type { Model, Schema } from '../schema/schema.ts';
import { invalidObject } from '../status.ts';
import type { Target } from './target.ts';

const manyEmptyItems = 50_000;
/** A shorter body can't have that many. */
const manyEmptyItemsMinLength = 3 * manyEmptyItems;
/** Validation of a list stops before it has seen this many invalid items. */
const keptOfEachType = 2_000;
/** Fewer errors have other causes than the empty items, and admission could still repair them. */
const manyErrors = 1_000;

/** The request has not given the object its identity yet. */
const identityFields = /^metadata\.name(?:space)?$/u;

/** The number of empty items so far, by their type. */
type Counts = Map<Model, { readonly empty: unknown; count: number }>;

/** @param object as it was decoded from `body`. @throws ApiError Invalid if very many empty items are invalid. */
export function checkManyEmptyItems(object: KubeObject, body: string, { kind, name }: Target): void {
  // The validation of a custom resource stops early by itself, and its defaults have a limit.
  if (body.length < manyEmptyItemsMinLength || !kind.codec.isCompiled) return;
  const counts: Counts = new Map();
  const thinned = withFewEmptyItems(kind.model, object, counts) as KubeObject;
  if ([...counts.values()].reduce((sum, { count }) => sum + count, 0) <= manyEmptyItems) return;
  const { resource } = kind;
  const prepared = resource.strategy.prepareForCreate(resource.defaults(kind.toStored(thinned)));
  const errors = resource.validate(prepared).filter(({ field }) => !identityFields.test(field));
  if (errors.length > manyErrors) throw invalidObject(kind, name || object.metadata.name, errors);
}

/** Nothing can refer to an empty item, so leaving one out causes no error elsewhere. The first item of a list stays. */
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
