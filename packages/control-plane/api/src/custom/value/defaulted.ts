/**
 * Applies a schema's defaults to a value. A default is used if a field is absent, or if it is null although the schema
 * is not nullable.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';
import { requestEntityTooLarge } from '../../status.ts';
import { type JsonSchema, entrySchema, everySchema, fieldSchema } from '../schema/json-schema.ts';
import { withDecodedMetadata } from './embedded.ts';

const known = new WeakMap<JsonSchema, boolean>();

/**
 * Returns true if the schema or any of its subschemas has a default. Most subschemas have none, and defaulting skips
 * them.
 */
function hasDefaults(schema: JsonSchema): boolean {
  const found = known.get(schema) ?? [...everySchema(schema)].some((one) => Object.hasOwn(one, 'default'));
  known.set(schema, found);
  return found;
}

const defaultedProperties = new WeakMap<JsonSchema, readonly (readonly [string, JsonSchema])[]>();

function propertiesWithDefaults(schema: JsonSchema): readonly (readonly [string, JsonSchema])[] {
  const found =
    defaultedProperties.get(schema) ??
    Object.entries(schema.properties ?? {}).filter(([, own]) => own.default !== undefined);
  defaultedProperties.set(schema, found);
  return found;
}

/**
 * The maximum number of JSON characters that defaults may add to one object, which is the same as the request size
 * limit. Without a limit, each `{}` in a long list could get a large default, and that default could itself contain
 * such a list.
 */
const addedMaxCharacters = 3 * 1024 * 1024;

/** The number of JSON characters that defaults may still add to the object. */
interface Budget {
  left: number;
}

/**
 * Returns the value with the schema's defaults filled in, without modifying the original. The function is idempotent.
 * @throws ApiError RequestEntityTooLarge if the defaults would add too much data
 */
export function applySchemaDefaults(
  value: unknown,
  schema: JsonSchema | undefined,
  budget: Budget = { left: addedMaxCharacters },
): unknown {
  if (!schema || !hasDefaults(schema)) return value;
  if (Array.isArray(value))
    return value.map((item) => applySchemaDefaults(filled(item, schema.items, budget), schema.items, budget));
  if (!isRecord(value)) return value;
  const absent = propertiesWithDefaults(schema).filter(([key]) => !Object.hasOwn(value, key));
  for (const [key] of absent) budget.left -= key.length;
  const all = [...Object.entries(value), ...absent.map(([key, own]) => [key, defaultOf(own, budget)] as const)];
  return Object.fromEntries(
    all.map(([key, field]) => {
      const own = fieldSchema(schema, key) ?? entrySchema(schema);
      return [key, applySchemaDefaults(filled(field, own, budget), own, budget)];
    }),
  );
}

function filled(value: unknown, schema: JsonSchema | undefined, budget: Budget): unknown {
  if (value !== null || schema?.default === undefined || schema.nullable === true) return value;
  return defaultOf(schema, budget);
}

/**
 * Returns a schema's default value. Its size is subtracted from `budget`, which limits how much defaults may enlarge an
 * object. Unknown metadata fields are pruned from embedded resources in the default, just as they are from objects that
 * a client sends.
 */
function defaultOf(schema: JsonSchema, budget: Budget): unknown {
  budget.left -= stringifyExactJson(schema.default).length;
  if (budget.left < 0) throw requestEntityTooLarge('the defaults of the schema would make the object too large');
  return withDecodedMetadata(schema.default, schema, { path: '', report: () => undefined });
}
