/** Merges a configuration into an object without recording owners, as admission policies do. */
import { isRecord } from '@flotilla/base';
import type { KubeObject } from '../object.ts';
import { mergeConfiguration } from './merge-configuration.ts';
import { innerPlace } from './set-of-value.ts';
import { type Place, fieldPlace, rootPlace, resolveShape } from './shape.ts';

/** Paths of what can only be replaced as a whole: a configuration that names a part of it would drop the rest. */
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

/** @throws Error if the configuration refers to part of an atomic value. */
export function withFields(kind: { readonly model: Place['schema'] }, object: object, fields: object): KubeObject {
  const place = rootPlace(kind);
  const wholes = wholesIn(place, fields, '');
  if (wholes.length > 0) {
    const text = `may not mutate atomic arrays, maps or structs: ${wholes.join(', ')}`;
    throw new Error(`error applying patch: invalid ApplyConfiguration: ${text}`);
  }
  return mergeConfiguration(place, object, fields) as KubeObject;
}
