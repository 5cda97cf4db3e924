/**
 * Runtime values. An int is a 64-bit `bigint`; a double is a `number`. Lists and maps are interfaces, so that an
 * object's JSON is converted lazily.
 */

export interface Uint {
  readonly kind: 'uint';
  readonly value: bigint;
}

export interface List {
  readonly kind: 'list';
  readonly size: number;
  /** Indexes from 0 to `size` - 1. */
  at(index: number): Value;
  readonly json?: JsonList;
}

/** The JSON of a list that belongs to an object, and how its items are identified. */
export interface JsonList {
  readonly items: readonly unknown[];
  readonly read: (item: unknown) => Value;
  /** `set`: order does not matter. An array: the key fields of a list of type `map`. */
  readonly identity: 'order' | 'set' | readonly string[];
}

export interface ValueMap {
  readonly kind: 'map';
  readonly size: number;
  get(key: Value): Value | undefined;
  keys(): readonly Value[];
  /** The object's JSON, including fields that are not accessible to expressions. */
  readonly json?: Readonly<Record<string, unknown>>;
}

export interface Timestamp {
  readonly kind: 'timestamp';
  /** Nanoseconds since the epoch. */
  readonly nanos: bigint;
  /** The UTC offset with which the timestamp was written. */
  readonly offsetMinutes: number;
}

export interface Duration {
  readonly kind: 'duration';
  readonly nanos: bigint;
}

export interface Optional {
  readonly kind: 'optional';
  /** Undefined for an empty optional. */
  readonly value: Value | undefined;
}

export interface TypeValue {
  readonly kind: 'type';
  readonly name: string;
}

/** A runtime error as a value. `&&` and `||` may absorb it. */
export interface Failure {
  readonly kind: 'failure';
  readonly message: string;
}

/** An object that an expression constructed, such as `Object.spec{}` in a mutation. */
export interface Made {
  readonly kind: 'made';
  readonly typeName: string;
  readonly fields: ReadonlyMap<string, Value>;
}

/** A value of a library's own type, such as an IP address or a quantity. Only that library can unwrap it. */
export interface Opaque {
  readonly kind: 'opaque';
  readonly typeName: string;
  /** Two values of a type are equal when their identities are. */
  readonly identity: unknown;
  /** The size from which costs are computed. Default: 1. */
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

/** Type guard for one of the tagged kinds. */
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

/** The name of `type(value)`. */
export function typeNameOf(value: Value): string {
  if (hasKind(value, 'opaque') || hasKind(value, 'made')) return value.typeName;
  const kind = valueKindOf(value);
  return typeNames[kind] ?? kind;
}

/** Formats a key or an element for an error message. */
export function shortText(value: Value): string {
  if (hasKind(value, 'uint')) return String(value.value);
  return typeof value === 'object' && value !== null ? typeNameOf(value) : String(value);
}

export function createFailure(message: string): Failure {
  return { kind: 'failure', message };
}

/** The error for operands that match no overload. */
export const noOverload = createFailure('no such overload');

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

/** The size of a string in CEL: its number of code points. */
export function textSize(text: string): number {
  let size = text.length;
  for (let index = 0; index < text.length; index++) {
    const isPair = text.charCodeAt(index) >> 10 === 0x36 && text.charCodeAt(index + 1) >> 10 === 0x37;
    if (isPair) size--;
  }
  return size;
}

/** The size from which costs are computed: characters, bytes or elements; 1 for values of other types. */
export function costSizeOf(value: Value): number {
  if (typeof value === 'string') return textSize(value);
  if (value instanceof Uint8Array) return value.length;
  if (hasKind(value, 'list') || hasKind(value, 'map')) return value.size;
  if (hasKind(value, 'opaque')) return value.size ?? 1;
  return hasKind(value, 'optional') && value.value !== undefined ? costSizeOf(value.value) : 1;
}
