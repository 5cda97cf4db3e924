/** The parameter types that declarations of CEL functions use. */
import type { Parameter } from './declaration.ts';
import * as types from '../types/type.ts';
import {
  type Duration,
  hasKind,
  valueKindOf,
  type List,
  type Opaque,
  type Optional,
  type Timestamp,
  type Uint,
  type Value,
  type ValueMap,
} from '../values/value.ts';

export const bool: Parameter<boolean> = { type: types.bool, accepts: (value) => typeof value === 'boolean' };
export const int: Parameter<bigint> = { type: types.int, accepts: (value) => typeof value === 'bigint' };
export const uint: Parameter<Uint> = { type: types.uint, accepts: (value) => hasKind(value, 'uint') };
export const double: Parameter<number> = { type: types.double, accepts: (value) => typeof value === 'number' };
export const string: Parameter<string> = { type: types.string, accepts: (value) => typeof value === 'string' };
export const bytes: Parameter<Uint8Array> = { type: types.bytes, accepts: (value) => value instanceof Uint8Array };
export const timestamp: Parameter<Timestamp> = {
  type: types.timestamp,
  accepts: (value) => hasKind(value, 'timestamp'),
};
export const duration: Parameter<Duration> = { type: types.duration, accepts: (value) => hasKind(value, 'duration') };

const typeA = types.parameter('A');
const typeB = types.parameter('B');

/** A parameter that accepts a value of any type. All `any` parameters of one overload must have the same type. */
export const any: Parameter = { type: typeA, accepts: (value): value is Value => value !== undefined };
export const other: Parameter = { type: typeB, accepts: (value): value is Value => value !== undefined };
export const dyn: Parameter = { type: types.dyn, accepts: (value): value is Value => value !== undefined };

export const list: Parameter<List> = { type: types.list(typeA), accepts: (value) => hasKind(value, 'list') };
export const map: Parameter<ValueMap> = { type: types.map(typeA, typeB), accepts: (value) => hasKind(value, 'map') };
export const optional: Parameter<Optional> = {
  type: types.optional(typeA),
  accepts: (value) => hasKind(value, 'optional'),
};

/**
 * Returns a parameter that accepts a list of `item`. As in cel-go, only the first element is checked at run time, so
 * each function must check the remaining elements itself.
 */
export function listParameter(item: Parameter): Parameter<List> {
  return {
    type: types.list(item.type),
    accepts: (value): value is List => hasKind(value, 'list') && (value.size === 0 || item.accepts(value.at(0))),
  };
}

/** The parameter types whose values can be ordered with `<`. */
export const ordered: readonly Parameter[] = [int, uint, double, bool, duration, timestamp, string, bytes];

/** An opaque CEL type that a library defines. Each value of the type wraps a `T`. */
export interface OpaqueType<T> extends Parameter<Opaque> {
  readonly name: string;
  make(content: T, identity: unknown, size?: number): Opaque;
  /**
   * Returns the content that an opaque value wraps.
   * @param value a value of this opaque type
   */
  contentOf(value: Opaque): T;
}

export function opaqueType<T>(name: string): OpaqueType<T> {
  // The contents are stored in a WeakMap instead of on the value, so that they keep the type `T` without a cast.
  const contents = new WeakMap<Opaque, T>();
  return {
    name,
    type: types.opaque(name),
    accepts: (value): value is Opaque => hasKind(value, 'opaque') && value.typeName === name,
    make(content, identity, size) {
      const value: Opaque = { kind: 'opaque', typeName: name, identity, ...(size !== undefined && { size }) };
      contents.set(value, content);
      return value;
    },
    contentOf(value) {
      const content = contents.get(value);
      if (content === undefined) throw new TypeError(`not a ${name}: ${valueKindOf(value)}`);
      return content;
    },
  };
}
