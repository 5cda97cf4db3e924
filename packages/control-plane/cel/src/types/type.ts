/** Defines the static types of CEL and formats their names for error messages. */

const simpleKinds = [
  'bool',
  'int',
  'uint',
  'double',
  'string',
  'bytes',
  'null',
  'timestamp',
  'duration',
  /** The dynamic type, which accepts any value and is checked at run time. */
  'dyn',
  /** The type of an expression for which a type error has already been reported. */
  'error',
] as const;
type SimpleKind = (typeof simpleKinds)[number];

export type CelType =
  | { readonly kind: SimpleKind }
  | { readonly kind: 'list'; readonly item: CelType }
  | { readonly kind: 'map'; readonly key: CelType; readonly value: CelType }
  /** An object with declared fields. Object types are compared by name. */
  | { readonly kind: 'object'; readonly name: string; readonly fields: Fields }
  /** A type without fields, such as an optional or an IP address. */
  | { readonly kind: 'opaque'; readonly name: string; readonly parameters: readonly CelType[] }
  /** The type of a type value. For example, the expression `type(1)` has the type `type(int)`. */
  | { readonly kind: 'type'; readonly of: CelType }
  /** A type parameter, such as the element type of `[]`. */
  | { readonly kind: 'parameter'; readonly name: string };

export type Fields = Pick<ReadonlyMap<string, CelType>, 'get'>;

function simple(kind: SimpleKind): CelType {
  return { kind };
}

export const bool = simple('bool');
export const int = simple('int');
export const uint = simple('uint');
export const double = simple('double');
export const string = simple('string');
export const bytes = simple('bytes');
export const nullType = simple('null');
export const timestamp = simple('timestamp');
export const duration = simple('duration');
export const dyn = simple('dyn');
export const wrong = simple('error');

export const list = (item: CelType): CelType => ({ kind: 'list', item });
export const map = (key: CelType, value: CelType): CelType => ({ kind: 'map', key, value });
export const opaque = (name: string, ...parameters: readonly CelType[]): CelType & { readonly name: string } => ({
  kind: 'opaque',
  name,
  parameters,
});
export const object = (name: string, fields: Fields = new Map()): CelType & { readonly name: string } => ({
  kind: 'object',
  name,
  fields,
});
export const parameter = (name: string): CelType => ({ kind: 'parameter', name });
export const optional = (value: CelType): CelType => opaque('optional_type', value);

/** Returns the type that an optional type wraps, or undefined if the type is not optional. */
export function optionalValue(type: CelType): CelType | undefined {
  return type.kind === 'opaque' && type.name === 'optional_type' ? type.parameters[0] : undefined;
}

/** Returns the type arguments of a type, such as the key and value types of a map. */
export function partsOfType(type: CelType): readonly CelType[] {
  switch (type.kind) {
    case 'list':
      return [type.item];
    case 'map':
      return [type.key, type.value];
    case 'opaque':
      return type.parameters;
    case 'type':
      return [type.of];
    default:
      return [];
  }
}

/**
 * Returns a copy of the type with its type arguments replaced. The arguments are in the order that `partsOfType`
 * returns.
 */
export function withParts(type: CelType, [first = dyn, second = dyn, ...rest]: readonly CelType[]): CelType {
  switch (type.kind) {
    case 'list':
      return list(first);
    case 'map':
      return map(first, second);
    case 'opaque':
      return { ...type, parameters: [first, second, ...rest].slice(0, type.parameters.length) };
    case 'type':
      return { kind: 'type', of: first };
    default:
      return type;
  }
}

export function typeText(type: CelType): string {
  const parts = partsOfType(type).map(typeText).join(', ');
  if (type.kind === 'error') return '!error!';
  const name = 'name' in type ? type.name : type.kind;
  return parts === '' ? name : `${name}(${parts})`;
}

export function sameType(a: CelType, b: CelType): boolean {
  if (a === b) return true;
  if (a.kind !== b.kind || ('name' in a && 'name' in b && a.name !== b.name)) return false;
  const others = partsOfType(b);
  const parts = partsOfType(a);
  return parts.length === others.length && parts.every((part, index) => sameType(part, others[index] ?? dyn));
}
