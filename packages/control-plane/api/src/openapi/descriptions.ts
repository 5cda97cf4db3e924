/**
 * The documentation strings of API models and their fields. They take half a megabyte, so they are loaded for each
 * OpenAPI request and are not cached.
 */
import { brotliDecompressSync } from 'node:zlib';
import type { Field, Model, Schema } from '../schema/schema.ts';

interface Description {
  readonly text: string;
  readonly fields: Readonly<Record<string, string>>;
}

/** The description of each model, by the model's published name. */
export type Descriptions = Readonly<Record<string, Description>>;

type Described<T> = T & { readonly description: string };

export interface DescribedModel extends Described<Model> {
  readonly fields: Readonly<Record<string, Described<Field>>>;
}

export async function loadDescriptions(): Promise<Descriptions> {
  const { packed } = await import('../../gen/descriptions.js');
  return JSON.parse(
    brotliDecompressSync(Buffer.from(packed, 'base64'), { maxOutputLength: 64 << 20 }).toString(),
  ) as Descriptions;
}

/**
 * Returns the model with descriptions attached to it and to its fields. A field that has no description uses the
 * description of its type.
 */
export function describedModel(model: Model, descriptions: Descriptions): DescribedModel {
  const known = descriptions[model.name];
  const findDescription = (schema: Schema): string => {
    if (schema.type === 'list') return findDescription(schema.items);
    return schema.type === 'model' ? (schema.description ?? descriptions[schema.name]?.text ?? '') : '';
  };
  const fields = Object.entries(model.fields).map(([name, field]) => {
    const description = field.description ?? (known?.fields[name] || findDescription(field.schema));
    return [name, { ...field, description }] as const;
  });
  const { type, name, atomic } = model;
  return { type, name, atomic, description: findDescription(model), fields: Object.fromEntries(fields) };
}

/** Returns `{ description }` to spread into an OpenAPI schema, or an empty object if the description is empty. */
export function descriptionField({ description }: { readonly description: string }): { readonly description?: string } {
  return description === '' ? {} : { description };
}
