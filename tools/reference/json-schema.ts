/** Converts config schemas to the JSON Schemas with which editors complete and check config files. */
import type { Schema } from '@flotilla/base/schema';
import { type JsonSchema, toJsonSchema } from '@valibot/to-json-schema';

function convert(schema: Schema<unknown>): JsonSchema {
  const converted = toJsonSchema(schema, {
    typeMode: 'input',
    ignoreActions: ['check'],
    overrideSchema({ valibotSchema }) {
      if (!('forms' in valibotSchema)) return undefined;
      const anyOf = (valibotSchema.forms as readonly Schema<unknown>[]).map(convert);
      return anyOf.length === 1 ? anyOf[0] : { anyOf };
    },
  });
  // Only the schemas of `byValue` produce definitions, and their forms have replaced every reference.
  delete converted.$defs;
  delete converted.$schema;
  return converted;
}

/** Lists the keys below `parent`, named as in the references. `HOST` stands for any key of a dictionary. */
function listKeys(schema: JsonSchema['items'], parent = ''): readonly (readonly [string, JsonSchema])[] {
  if (typeof schema !== 'object' || Array.isArray(schema)) return [];
  return [
    ...Object.entries(schema.properties ?? {}).flatMap(([key, field]) => {
      const name = parent === '' ? key : `${parent}.${key}`;
      return [[name, field as JsonSchema] as const, ...listKeys(field, name)];
    }),
    ...(schema.anyOf ?? []).flatMap((form) => listKeys(form, parent)),
    ...listKeys(schema.items, `${parent}[]`),
    ...listKeys(schema.additionalProperties, `${parent}.HOST`),
  ];
}

export function leafKeyNames(schema: Schema<unknown>): readonly string[] {
  return listKeys(convert(schema)).flatMap(([name, field]) => (listKeys(field).length === 0 ? name : []));
}

/**
 * Returns the text of a JSON Schema.
 * @param texts the Markdown description of each key. Links are removed, because an editor can't resolve them.
 * @throws if a described key is not in the JSON Schema
 */
export function describedJsonSchema(schema: Schema<unknown>, texts: ReadonlyMap<string, string>): string {
  const root = convert(schema);
  const fields = new Map(listKeys(root));
  for (const [name, text] of texts) {
    const field = fields.get(name);
    if (!field) throw new Error(`the JSON Schema lacks the key ${name}`);
    field.description = text.replace(/\[([^\]]+)\]\([^)]+\)|\*\*/g, '$1');
  }
  return `${JSON.stringify({ $schema: 'http://json-schema.org/draft-07/schema#', ...root }, undefined, 2)}\n`;
}
