/**
 * Prunes a value that a client sent: the server keeps only the fields that the schema knows. Each function returns a new value and does not
 * change the old one.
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

/** Takes the path of each field that is dropped, such as `spec.replica`. */
export type ReportDropped = (path: string) => void;

interface Place {
  readonly path: string;
  readonly report: ReportDropped;
}

function inner({ path, report }: Place, step: string | number): Place {
  if (typeof step === 'number') return { path: `${path}[${step}]`, report };
  return { path: path === '' ? step : `${path}.${step}`, report };
}

/** Scalars and empty objects are the shortest items, so a list can have very many, and there is nothing to drop in them. */
function hasParts(value: unknown): boolean {
  return Array.isArray(value) || (isRecord(value) && Object.keys(value).length > 0);
}

/** The value without the fields that the schema does not know. Without a schema an object keeps none. */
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

/** The schema of the items of a list that keeps unknown fields: the items keep them too. */
function keeping(items: JsonSchema = {}): JsonSchema {
  return { ...items, 'x-kubernetes-preserve-unknown-fields': true };
}

/** The rule for a field: it is kept as it is, it is pruned by a schema, or it is dropped (undefined). */
function fieldRule(schema: JsonSchema, key: string): 'keep' | { readonly schema: JsonSchema | undefined } | undefined {
  if (isEmbedded(schema) && metaFields.has(key)) return 'keep';
  const own = fieldSchema(schema, key);
  if (own) return { schema: own };
  // In a map whose values may be anything, an object loses all its fields, and other values are kept: as in Kubernetes.
  const { additionalProperties } = schema;
  if (additionalProperties !== undefined) return { schema: entrySchema(schema) };
  return keepsUnknownFields(schema) ? 'keep' : undefined;
}

/** The value without nulls where the schema allows none and has no default to put there. */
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

/** A root has a type and metadata, whether its schema says so or not. */
export function prunedObject(object: JsonObject, schema: JsonSchema, report: ReportDropped): JsonObject {
  const whole: JsonSchema = { ...schema, 'x-kubernetes-embedded-resource': true };
  return withoutNulls(pruneUnknownFields(object, whole, { path: '', report }), schema) as JsonObject;
}
