/**
 * Derives the CEL type of a kind's objects from the kind's model. Fields are resolved lazily, because a model may be
 * recursive.
 */
import { type CelType, types, unescapeName } from '@flotilla/cel';
import { type ScalarType, type Schema, anyObject, anything } from '../schema/schema.ts';

const scalarTypes: Readonly<Record<ScalarType, CelType>> = {
  string: types.string,
  bytes: types.bytes,
  boolean: types.bool,
  int32: types.int,
  int64: types.int,
  double: types.double,
  quantity: types.dyn,
  intOrString: types.dyn,
  time: types.timestamp,
  microTime: types.timestamp,
  duration: types.string,
  raw: types.dyn,
};

/**
 * Returns the CEL type of the values that a schema describes.
 * @param place the path of the value, which is used as the type name if the model has no name
 */
export function typeOfSchema(schema: Schema, place: string): CelType {
  if (schema === anything || schema === anyObject) return types.dyn;
  switch (schema.type) {
    case 'list':
      return types.list(typeOfSchema(schema.items, `${place}.@idx`));
    case 'map':
      return types.map(types.string, typeOfSchema(schema.values, `${place}.@elem`));
    case 'model':
      return types.object(schema.name || place, {
        get(escaped) {
          const name = unescapeName(escaped) ?? escaped;
          const field = Object.hasOwn(schema.fields, name) ? schema.fields[name]?.schema : schema.others;
          return field && typeOfSchema(field, `${place}.${escaped}`);
        },
      });
    default:
      return scalarTypes[schema.type];
  }
}
