/** The parameter types of functions. */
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

/** A value of any type. All `any` parameters of one overload have the same type. */
export const any: Parameter = { type: typeA, accepts: (value): value is Value => value !== undefined };
export const other: Parameter = { type: typeB, accepts: (value): value is Value => value !== undefined };
export const dyn: Parameter = { type: types.dyn, accepts: (value): value is Value => value !== undefined };

export const list: Parameter<List> = { type: types.list(typeA), accepts: (value) => hasKind(value, 'list') };
export const map: Parameter<ValueMap> = { type: types.map(typeA, typeB), accepts: (value) => hasKind(value, 'map') };
export const optional: Parameter<Optional> = {
  type: types.optional(typeA),
  accepts: (value) => hasKind(value, 'optional'),
};

/** Only the first element is checked, as in cel-go. Functions check the others themselves. */
export function listParameter(item: Parameter): Parameter<List> {
  return {
    type: types.list(item.type),
    accepts: (value): value is List => hasKind(value, 'list') && (value.size === 0 || item.accepts(value.at(0))),
  };
}

/** The comparable types. */
export const ordered: readonly Parameter[] = [int, uint, double, bool, duration, timestamp, string, bytes];

/** An opaque type of a library, whose values wrap a `T`. */
export interface OpaqueType<T> extends Parameter<Opaque> {
  readonly name: string;
  make(content: T, identity: unknown, size?: number): Opaque;
  /** Unwraps a value. @param value one that the parameter accepts. */
  contentOf(value: Opaque): T;
}

export function opaqueType<T>(name: string): OpaqueType<T> {
  // The map keeps the contents typed without a cast.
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
