/**
 * Implements the maps that CEL expressions create. Keys can be strings, booleans and numbers, and 1, 1u and 1.0 are the
 * same key.
 */
import { createFailure, type Failure, hasKind, shortText, type Value, type ValueMap } from './value.ts';

/** Returns the string under which a map key is stored, or undefined if the value cannot be a map key. */
function keyText(key: Value): string | undefined {
  if (typeof key === 'string') return `"${key}`;
  if (typeof key === 'boolean' || typeof key === 'bigint') return String(key);
  if (typeof key === 'number') return Number.isInteger(key) ? String(BigInt(key)) : String(key);
  return hasKind(key, 'uint') ? String(key.value) : undefined;
}

type Entries = Map<string, readonly [key: Value, value: Value]>;

/**
 * A mutable map that serves as the accumulator of a comprehension. Mutation is safe because nothing else reads the map
 * until the comprehension ends.
 */
export interface GrowingMap extends ValueMap {
  /** Adds an entry. Returns a failure if the key has an unsupported type or already exists. */
  insert(key: Value, value: Value): Failure | undefined;
}

export function growingMap(): GrowingMap {
  const entries: Entries = new Map();
  return {
    kind: 'map',
    get size() {
      return entries.size;
    },
    get: (key) => entries.get(keyText(key) ?? '')?.[1],
    keys: () => Array.from(entries.values(), ([key]) => key),
    insert(key, value) {
      const text = keyText(key);
      if (text === undefined) return createFailure('unsupported key type');
      if (entries.has(text)) return createFailure(`insert failed: key ${shortText(key)} already exists`);
      entries.set(text, [key, value]);
      return undefined;
    },
  };
}

export const isGrowingMap = (map: ValueMap): map is GrowingMap => 'insert' in map;

/** Builds a CEL map from key-value pairs. If a key occurs twice, the later value wins. */
export function createMap(pairs: Iterable<readonly [key: Value, value: Value]>): ValueMap {
  const entries: Entries = new Map();
  for (const [key, value] of pairs) entries.set(keyText(key) ?? '', [key, value]);
  return {
    kind: 'map',
    size: entries.size,
    get: (key) => entries.get(keyText(key) ?? '')?.[1],
    keys: () => Array.from(entries.values(), ([key]) => key),
  };
}
