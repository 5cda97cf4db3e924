/**
 * The types of all built-in objects, made from `facts/fields.tsv`, and what every object has. An object that was read
 * has a name. Before an object with `generateName` is created, its name is the empty string. A type whose name several
 * groups have is reached by its group: `eventsV1.Event`.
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
