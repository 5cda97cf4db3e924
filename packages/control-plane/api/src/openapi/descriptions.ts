/** Descriptions of models and fields: half a megabyte that is loaded for a request of OpenAPI, and not kept. */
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

/** The model with all descriptions. A field without one has that of the model that it refers to. */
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

/** The `description` of a published schema; nothing where there is none to tell. */
export function descriptionField({ description }: { readonly description: string }): { readonly description?: string } {
  return description === '' ? {} : { description };
}
