/** Finds every list and map of a kind in its schema, which is made from the API's facts. A new field is found without a change here. */
import type { Kind, Model, Schema } from '@flotilla/api';

export interface Collection {
  /** Field names, with `[]` for an item of a list or a value of a map: `spec.containers[].env`. */
  readonly path: string;
  /** The struct and the field that declare it, such as `Container.env`. Many paths lead to the same field. */
  readonly field: string;
  readonly type: 'list' | 'map';
}

/** Returns `Container` for `io.k8s.api.core.v1.Container`. */
export function shortName({ name }: Model): string {
  return name.slice(name.lastIndexOf('.') + 1);
}

/** Returns the lists and maps of a kind, each before those in its items. A struct that contains itself is entered once. */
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

/** Returns the paths of the collections around a path, the outermost first: `a[].b[].c` lies in `a` and `a[].b`. */
export function enclosingPaths(path: string): readonly string[] {
  return [...path.matchAll(/\[\]/gu)].map(({ index }) => path.slice(0, index));
}
