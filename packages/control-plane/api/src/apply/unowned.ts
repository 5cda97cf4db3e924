/**
 * Merges an apply configuration into an object without recording field ownership, as mutating admission policies do.
 */
import { isRecord } from '@flotilla/base';
import type { KubeObject } from '../object.ts';
import { mergeConfiguration } from './merge-configuration.ts';
import { innerPlace } from './set-of-value.ts';
import { type Place, fieldPlace, rootPlace, resolveShape } from './shape.ts';

/**
 * Returns the paths of the atomic lists, maps and structs that a configuration sets. Such a value can only be replaced
 * as a whole, so setting a part of it would drop the rest.
 */
function wholesIn(place: Place, value: unknown, path: string): readonly string[] {
  const isList = Array.isArray(value);
  if (!isList && !isRecord(value)) return [];
  const shape = resolveShape(place);
  if (shape.type === 'leaf') return [path];
  if (isList) {
    const inner = innerPlace(shape, '');
    return inner ? value.flatMap((item, index) => wholesIn(inner, item, `${path}[${index}]`)) : [];
  }
  if (shape.type !== 'struct') return [];
  return Object.entries(value).flatMap(([name, field]) =>
    shape.field(name) ? wholesIn(fieldPlace(shape, name), field, `${path}.${name}`) : [],
  );
}

/**
 * Returns the object with the configuration `fields` merged into it.
 * @throws Error if the configuration sets an atomic list, map or struct
 */
export function withFields(kind: { readonly model: Place['schema'] }, object: object, fields: object): KubeObject {
  const place = rootPlace(kind);
  const wholes = wholesIn(place, fields, '');
  if (wholes.length > 0) {
    const text = `may not mutate atomic arrays, maps or structs: ${wholes.join(', ')}`;
    throw new Error(`error applying patch: invalid ApplyConfiguration: ${text}`);
  }
  return mergeConfiguration(place, object, fields) as KubeObject;
}
