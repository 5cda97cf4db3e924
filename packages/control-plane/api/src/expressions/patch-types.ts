/**
 * The CEL types that mutating admission policies use: `JSONPatch{op: 'add', …}`, and `Object.spec{…}` for apply
 * configurations.
 */
import { toJsonNumber } from '@flotilla/base';
import {
  type CelType,
  type Functions,
  type Made,
  type Value,
  durationText,
  hasKind,
  parameters,
  globalOverload,
  stringScanCost,
  sizeOfFirst,
  timestampText,
  types,
} from '@flotilla/cel';

const { string } = parameters;

export const jsonPatchType = types.object(
  'JSONPatch',
  new Map([
    ['op', types.string],
    ['path', types.string],
    ['from', types.string],
    ['value', types.dyn],
  ]),
);
export const wholeObjectType = types.object('Object');

const anyField: types.Fields = { get: () => types.dyn };

export function patchType(name: string): CelType | undefined {
  if (name === jsonPatchType.name) return jsonPatchType;
  return name === 'Object' || name.startsWith('Object.') ? types.object(name, anyField) : undefined;
}

/** The CEL function `jsonpatch.escapeKey`, which escapes a key for use in a JSON Pointer. */
export const patchFunctions: Functions = new Map([
  [
    'jsonpatch.escapeKey',
    [
      globalOverload({
        takes: [string],
        gives: types.string,
        cost: stringScanCost({ of: 0, result: sizeOfFirst }),
        run: ([key]) => key.replaceAll('~', '~0').replaceAll('/', '~1'),
      }),
    ],
  ],
]);

function jsonOfMade({ typeName, fields }: Made, isPatch: boolean): unknown {
  return Object.fromEntries(
    Array.from(fields, ([name, value]) => {
      const isNamedWrongly = !isPatch && hasKind(value, 'made') && value.typeName !== `${typeName}.${name}`;
      if (isNamedWrongly) {
        const wanted = JSON.stringify(`${typeName}.${name}`);
        const text = `unexpected type name ${JSON.stringify(value.typeName)}, expected ${wanted}`;
        throw new Error(`type mismatch: ${text}, which matches field name path from root Object type`);
      }
      return [name, celValueToJson(value)] as const;
    }),
  );
}

/**
 * Converts a CEL value to JSON.
 * @throws Error if the value cannot be represented in JSON
 */
export function celValueToJson(value: Value): unknown {
  if (typeof value === 'bigint') return toJsonNumber(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  switch (value.kind) {
    case 'uint':
      return toJsonNumber(value.value);
    case 'timestamp':
      return timestampText(value);
    case 'duration':
      return durationText(value);
    case 'list':
      return Array.from({ length: value.size }, (_, index) => celValueToJson(value.at(index)));
    case 'map':
      return Object.fromEntries(
        value.keys().map((key) => [String(celValueToJson(key)), celValueToJson(value.get(key) ?? null)]),
      );
    case 'made':
      return jsonOfMade(value, value.typeName === jsonPatchType.name);
    default:
      throw new Error(`a value of type ${value.kind} could not be written as JSON`);
  }
}
