/**
 * Prunes a custom resource that a client sent, so that the server keeps only the fields that the schema declares. Each
 * function returns a new value and does not modify its input.
 *
 *     {properties: {a: {type: object, properties: {b: …}}}}        {a: {b: 1, c: 2}, d: 3}   ->   {a: {b: 1}}
 */
import { type JsonObject, isRecord } from '@flotilla/base';
import {
  type JsonSchema,
  entrySchema,
  fieldSchema,
  isEmbedded,
  keepsUnknownFields,
  metaFields,
} from '../schema/json-schema.ts';

/** A callback that receives the path of each pruned field, such as `spec.replica`. */
export type ReportDropped = (path: string) => void;

interface Place {
  readonly path: string;
  readonly report: ReportDropped;
}

function inner({ path, report }: Place, step: string | number): Place {
  if (typeof step === 'number') return { path: `${path}[${step}]`, report };
  return { path: path === '' ? step : `${path}.${step}`, report };
}

/**
 * Returns true if the value may contain fields to prune. Scalars and empty objects are skipped for speed: they are the
 * shortest list items, so a list can have very many of them.
 */
function hasParts(value: unknown): boolean {
  return Array.isArray(value) || (isRecord(value) && Object.keys(value).length > 0);
}

/**
 * Returns the value without the fields that the schema does not declare. If there is no schema, all fields of an object
 * are pruned.
 */
export function pruneUnknownFields(value: unknown, schema: JsonSchema | undefined, place: Place): unknown {
  if (Array.isArray(value)) {
    const items = schema && keepsUnknownFields(schema) ? keeping(schema.items) : schema?.items;
    return value.map((item: unknown, index) =>
      hasParts(item) ? pruneUnknownFields(item, items, inner(place, index)) : item,
    );
  }
  if (!isRecord(value)) return value;
  const kept: [string, unknown][] = [];
  for (const [key, field] of Object.entries(value)) {
    const at = inner(place, key);
    const found = schema && fieldRule(schema, key);
    if (found === 'keep') kept.push([key, field]);
    else if (found) kept.push([key, pruneUnknownFields(field, found.schema, at)]);
    else place.report(at.path);
  }
  return Object.fromEntries(kept);
}

/**
 * Returns the item schema with `x-kubernetes-preserve-unknown-fields` set. If a list preserves unknown fields, so do
 * its items.
 */
function keeping(items: JsonSchema = {}): JsonSchema {
  return { ...items, 'x-kubernetes-preserve-unknown-fields': true };
}

/**
 * Decides how to prune one field. Returns `keep` to leave it unchanged, a schema to prune its value with, or undefined
 * to drop the field.
 */
function fieldRule(schema: JsonSchema, key: string): 'keep' | { readonly schema: JsonSchema | undefined } | undefined {
  if (isEmbedded(schema) && metaFields.has(key)) return 'keep';
  const own = fieldSchema(schema, key);
  if (own) return { schema: own };
  // With `additionalProperties: true` the map's values have no schema. As in Kubernetes, a value that is an object then
  // loses all its fields, and other values are kept.
  const { additionalProperties } = schema;
  if (additionalProperties !== undefined) return { schema: entrySchema(schema) };
  return keepsUnknownFields(schema) ? 'keep' : undefined;
}

/** Returns the value without the null fields whose schema is not nullable and has no default. */
export function withoutNulls(value: unknown, schema: JsonSchema | undefined): unknown {
  if (Array.isArray(value))
    return value.map((item: unknown) => (hasParts(item) ? withoutNulls(item, schema?.items) : item));
  if (!isRecord(value)) return value;
  return Object.fromEntries(
    Object.entries(value).flatMap(([key, field]): [string, unknown][] => {
      const own = schema && (fieldSchema(schema, key) ?? entrySchema(schema));
      const isDropped = field === null && own !== undefined && own.nullable !== true && !Object.hasOwn(own, 'default');
      return isDropped ? [] : [[key, withoutNulls(field, own)]];
    }),
  );
}

/**
 * Prunes unknown fields and disallowed nulls from a whole custom resource. `apiVersion`, `kind` and `metadata` are
 * always kept, even if the schema does not declare them.
 */
export function prunedObject(object: JsonObject, schema: JsonSchema, report: ReportDropped): JsonObject {
  const whole: JsonSchema = { ...schema, 'x-kubernetes-embedded-resource': true };
  return withoutNulls(pruneUnknownFields(object, whole, { path: '', report }), schema) as JsonObject;
}
