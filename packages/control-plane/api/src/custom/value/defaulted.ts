/** Defaults: what a schema puts where a field is absent, or null where no null may be. */
import { isRecord } from '@flotilla/base';
import { requestEntityTooLarge } from '../../status.ts';
import { type JsonSchema, entrySchema, everySchema, fieldSchema } from '../schema/json-schema.ts';
import { withDecodedMetadata } from './embedded.ts';

const known = new WeakMap<JsonSchema, boolean>();

/** Most parts of most schemas have none, and are not walked. */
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

/** As much as a request may have. Each `{}` of a long list can get a large default, and a default can have such a list itself. */
const addedMaxCharacters = 3 * 1024 * 1024;

/** The characters of JSON that defaults may still add to the whole value. */
interface Budget {
  left: number;
}

/**
 * The value with the defaults of its schema, as a new one if there are any. It is idempotent.
 * @throws ApiError RequestEntityTooLarge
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

/** Objects within a default lose the fields that metadata does not have, as those that a client sends. */
function defaultOf(schema: JsonSchema, budget: Budget): unknown {
  budget.left -= JSON.stringify(schema.default).length;
  if (budget.left < 0) throw requestEntityTooLarge('the defaults of the schema would make the object too large');
  return withDecodedMetadata(schema.default, schema, { path: '', report: () => undefined });
}
