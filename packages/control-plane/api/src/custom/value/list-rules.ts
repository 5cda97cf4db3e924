/**
 * Checks the lists of a custom resource for duplicates. A list of type `set` must not contain the same item twice, and
 * a list of type `map` must not contain two items with the same keys.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';
import { type FieldError, collectErrors, duplicateField, invalidField } from '../../field-error.ts';
import { inOrder } from '../../object-rules.ts';
import { childPath } from '../json.ts';
import { type JsonSchema, entrySchema, everySchema, fieldSchema } from '../schema/json-schema.ts';

const known = new WeakMap<JsonSchema, boolean>();

function hasKeyedLists(schema: JsonSchema): boolean {
  const isKeyed = (one: JsonSchema): boolean => ['set', 'map'].includes(one['x-kubernetes-list-type'] ?? '');
  const found = known.get(schema) ?? [...everySchema(schema)].some(isKeyed);
  known.set(schema, found);
  return found;
}

export function listErrors(value: unknown, schema: JsonSchema | undefined, path = ''): readonly FieldError[] {
  if (!schema || !hasKeyedLists(schema)) return [];
  if (Array.isArray(value)) {
    return [
      ...repeatedItems(value, schema, path),
      ...collectErrors(value, (item, index) => listErrors(item, schema.items, `${path}[${index}]`)),
    ];
  }
  if (!isRecord(value)) return [];
  return collectErrors(Object.entries(value), ([key, field]) => {
    const own = fieldSchema(schema, key);
    return own
      ? listErrors(field, own, childPath(path, key))
      : listErrors(field, entrySchema(schema), `${path}[${key}]`);
  });
}

function repeatedItems(items: readonly unknown[], schema: JsonSchema, path: string): readonly FieldError[] {
  switch (schema['x-kubernetes-list-type']) {
    case 'set':
      return repetitions(items, path);
    case 'map': {
      const wrong = items.findIndex((item) => item !== null && !isRecord(item));
      if (wrong >= 0) {
        return [invalidField(`${path}[${wrong}]`, items[wrong], 'must be an object for an array of list-type map')];
      }
      return repetitions(
        items.map((item) => listItemKeyFields(item, schema)),
        path,
      );
    }
    default:
      return [];
  }
}

/** Returns the key fields (`x-kubernetes-list-map-keys`) of a list item, omitting those that the item does not have. */
export function listItemKeyFields(item: unknown, schema: JsonSchema): Readonly<Record<string, unknown>> {
  if (!isRecord(item)) return {};
  const keys = schema['x-kubernetes-list-map-keys'] ?? [];
  return Object.fromEntries(keys.flatMap((key) => (Object.hasOwn(item, key) ? [[key, item[key]]] : [])));
}

/** Returns one Duplicate error for each value that occurs more than once, at the index of its second occurrence. */
function repetitions(values: readonly unknown[], path: string): readonly FieldError[] {
  const times = new Map<string, number>();
  return collectErrors(values, (value, index) => {
    const text = stringifyExactJson(inOrder(value));
    const before = times.get(text) ?? 0;
    times.set(text, before + 1);
    return before === 1 ? [duplicateField(`${path}[${index}]`, inOrder(value))] : [];
  });
}
