/**
 * Exports the TypeScript types of all built-in objects, generated from `facts/fields.tsv`, and the types common to all
 * objects.
 *
 * An object read from the API always has a name. An object with `generateName` has the empty string as its name until
 * it is created. A type name that exists in several API groups is qualified by its group, as in `eventsV1.Event`.
 */
import type { KubeList, KubeObject } from '../gen/types/index.d.ts';
import { loadModel } from './schema/model-of.ts';
import type { Model } from './schema/schema.ts';

export type * from '../gen/types/index.d.ts';

/** The model of a kind's list type. */
export function listModel<T extends KubeObject>(item: Model<T>): Model<KubeList<T>> {
  const { items, ...others } = loadModel('meta/v1', 'PartialObjectMetadataList').fields;
  return {
    type: 'model',
    name: `${item.name}List`,
    fields: { ...others, ...(items && { items: { ...items, schema: { type: 'list', items: item } } }) },
    atomic: false,
  };
}
