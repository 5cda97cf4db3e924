/**
 * Finds every list and map of a kind by walking its schema. The schemas are generated from the API definitions, so a
 * new field is picked up without a change to this file.
 */
import type { Kind, Model, Schema } from '@flotilla/api';

export interface Collection {
  /**
   * The path to the collection: field names, with `[]` for an item of a list or a value of a map, as in
   * `spec.containers[].env`.
   */
  readonly path: string;
  /**
   * The struct and field that declare the collection, such as `Container.env`. Many paths can lead to the same field.
   */
  readonly field: string;
  readonly type: 'list' | 'map';
}

/** Returns the last part of a model's name, such as `Container` for `io.k8s.api.core.v1.Container`. */
export function shortName({ name }: Model): string {
  return name.slice(name.lastIndexOf('.') + 1);
}

/**
 * Returns all lists and maps of a kind. Each collection comes before the collections nested in its items. A recursive
 * struct is entered only once.
 */
export function findCollections({ model }: Kind): readonly Collection[] {
  return findBelow(model, { path: '', field: '' }, []);
}

function findBelow(schema: Schema, place: Omit<Collection, 'type'>, around: readonly Schema[]): readonly Collection[] {
  const { path, field } = place;
  if (around.includes(schema)) return [];
  if (schema.type === 'list' || schema.type === 'map') {
    const item = schema.type === 'list' ? schema.items : schema.values;
    const inner = findBelow(item, { path: `${path}[]`, field: `${field}[]` }, [...around, schema]);
    return [{ path, field, type: schema.type }, ...inner];
  }
  if (schema.type !== 'model') return [];
  return Object.entries(schema.fields).flatMap(([name, inner]) => {
    const innerPlace = { path: path === '' ? name : `${path}.${name}`, field: `${shortName(schema)}.${name}` };
    return findBelow(inner.schema, innerPlace, [...around, schema]);
  });
}

/**
 * Returns the paths of the collections that enclose `path`, outermost first. For `a[].b[].c` these are `a` and `a[].b`.
 */
export function enclosingPaths(path: string): readonly string[] {
  return [...path.matchAll(/\[\]/gu)].map(({ index }) => path.slice(0, index));
}
