/**
 * The runtime values of CEL. An int is a `bigint` in the 64-bit range, and a double is a `number`. Lists and maps are
 * interfaces so that the JSON of an API object can be converted lazily.
 */

export interface Uint {
  readonly kind: 'uint';
  readonly value: bigint;
}

export interface List {
  readonly kind: 'list';
  readonly size: number;
  /** Returns the element at an index from 0 to `size` - 1. */
  at(index: number): Value;
  readonly json?: JsonList;
}

/** The JSON behind a CEL list that comes from an API object, and how the list's items are identified. */
export interface JsonList {
  readonly items: readonly unknown[];
  readonly read: (item: unknown) => Value;
  /**
   * How the list's items are identified. `order` means by position, and `set` means by value. For a list of type `map`,
   * this is an array with the names of the key fields.
   */
  readonly identity: 'order' | 'set' | readonly string[];
}

export interface ValueMap {
  readonly kind: 'map';
  readonly size: number;
  get(key: Value): Value | undefined;
  keys(): readonly Value[];
  /** The result of indexing with a key that the map lacks. Without it, that is an error. */
  readonly fallback?: Value;
  /** The underlying JSON object, including fields that expressions cannot access. */
  readonly json?: Readonly<Record<string, unknown>>;
}

export interface Timestamp {
  readonly kind: 'timestamp';
  /** Nanoseconds since the epoch. */
  readonly nanos: bigint;
  /** The UTC offset, in minutes, with which the timestamp was written. */
  readonly offsetMinutes: number;
}

export interface Duration {
  readonly kind: 'duration';
  readonly nanos: bigint;
}

export interface Optional {
  readonly kind: 'optional';
  /** The wrapped value, or undefined if the optional is empty. */
  readonly value: Value | undefined;
}

export interface TypeValue {
  readonly kind: 'type';
  readonly name: string;
}

/** A runtime error, represented as a value. `&&` and `||` ignore it if their other operand decides the result. */
export interface Failure {
  readonly kind: 'failure';
  readonly message: string;
  /** Set for the failures that Kubernetes reports in words of their own. */
  readonly code?: 'COST_LIMIT' | 'NO_OVERLOAD';
}

/**
 * An object that an expression has constructed with a literal, such as `Object.spec{}` in a mutating admission policy.
 */
export interface Made {
  readonly kind: 'made';
  readonly typeName: string;
  readonly fields: ReadonlyMap<string, Value>;
}

/**
 * A value of a type that a function library defines, such as an IP address or a quantity. Only that library can unwrap
 * the value.
 */
export interface Opaque {
  readonly kind: 'opaque';
  readonly typeName: string;
  /** The key for equality checks. Two values of the same type are equal if their identities are equal. */
  readonly identity: unknown;
  /** The value's size for cost calculations. Default: 1. */
  readonly size?: number;
}

type Tagged = Uint | List | ValueMap | Timestamp | Duration | Optional | TypeValue | Failure | Made | Opaque;
export type Value = null | boolean | bigint | number | string | Uint8Array | Tagged;
export type ValueKind = 'null' | 'bool' | 'int' | 'double' | 'string' | 'bytes' | Tagged['kind'];

export function valueKindOf(value: Value): ValueKind {
  switch (typeof value) {
    case 'boolean':
      return 'bool';
    case 'bigint':
      return 'int';
    case 'number':
      return 'double';
    case 'string':
      return 'string';
    default:
      if (value === null) return 'null';
      return value instanceof Uint8Array ? 'bytes' : value.kind;
  }
}

/** Returns true if the value is an object whose `kind` tag is the given one, and narrows its type. */
export function hasKind<K extends Tagged['kind']>(
  value: Value | undefined,
  kind: K,
): value is Extract<Tagged, { kind: K }> {
  return typeof value === 'object' && value !== null && !(value instanceof Uint8Array) && value.kind === kind;
}

const typeNames: Readonly<Partial<Record<ValueKind, string>>> = {
  null: 'null_type',
  timestamp: 'google.protobuf.Timestamp',
  duration: 'google.protobuf.Duration',
  optional: 'optional_type',
};

/** Returns the name of a value's type, as CEL's `type(value)` reports it. */
export function typeNameOf(value: Value): string {
  if (hasKind(value, 'opaque') || hasKind(value, 'made')) return value.typeName;
  const kind = valueKindOf(value);
  return typeNames[kind] ?? kind;
}

/** Formats a map key or a list element for an error message. */
export function shortText(value: Value): string {
  if (hasKind(value, 'uint')) return String(value.value);
  return typeof value === 'object' && value !== null ? typeNameOf(value) : String(value);
}

export function createFailure(message: string): Failure {
  return { kind: 'failure', message };
}

/** The error for operands that match no overload. */
export const noOverload: Failure = { ...createFailure('no such overload'), code: 'NO_OVERLOAD' };

export function createList(values: readonly Value[]): List {
  return { kind: 'list', size: values.length, at: (index) => values[index] ?? null };
}

export function* listElements(list: List): Generator<Value> {
  for (let index = 0; index < list.size; index++) yield list.at(index);
}

export function createOptional(value: Value | undefined): Optional {
  return { kind: 'optional', value };
}

export const none = createOptional(undefined);

/** Returns the size of a string as CEL defines it, which is its number of code points. */
export function textSize(text: string): number {
  let size = text.length;
  for (let index = 0; index < text.length; index++) {
    const isPair = text.charCodeAt(index) >> 10 === 0x36 && text.charCodeAt(index + 1) >> 10 === 0x37;
    if (isPair) size--;
  }
  return size;
}

/**
 * Returns the size of a value for cost calculations: its number of characters, bytes or elements, or 1 for a value of
 * another type.
 */
export function costSizeOf(value: Value): number {
  if (typeof value === 'string') return textSize(value);
  if (value instanceof Uint8Array) return value.length;
  if (hasKind(value, 'list') || hasKind(value, 'map')) return value.size;
  if (hasKind(value, 'opaque')) return value.size ?? 1;
  return hasKind(value, 'optional') && value.value !== undefined ? costSizeOf(value.value) : 1;
}
