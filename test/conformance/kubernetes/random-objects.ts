/**
 * Generates random objects of the built-in kinds, without a status. They are well-typed, small and similar, so that two
 * objects often set the same fields.
 */
import type { Field, Kind, KubeObject, Schema } from '@flotilla/api';
import type { Randomness } from '@flotilla/base';

const words = ['a', 'b', 'c'];
/**
 * The possible values of each scalar type. There are only two or three per type, so that different writers often choose
 * the same value.
 */
const scalars: Readonly<Record<string, readonly unknown[]>> = {
  string: words,
  bytes: ['YQ==', 'Yg=='],
  boolean: [true, false],
  int32: [1, 2],
  int64: [1, 2],
  double: [0.5, 1.5],
  quantity: ['1', '500m'],
  intOrString: [1, '50%'],
  time: ['2026-01-01T00:00:00Z', '2026-01-02T00:00:00Z'],
  microTime: ['2026-01-01T00:00:00.000001Z', '2026-01-02T00:00:00.000001Z'],
  duration: ['1s', '90s'],
  raw: [{ a: 1 }, { a: 2, b: [1] }],
};

/** The metadata fields that only the API server sets, and that are therefore never generated. */
const serverFields = new Set(['managedFields', 'creationTimestamp', 'deletionTimestamp', 'selfLink', 'uid']);

export interface RandomObjects {
  object(kind: Kind): KubeObject;
}

/**
 * Returns a generator of random objects.
 * @param density the probability that an optional field is set
 */
export function randomObjects(random: Randomness, density: number): RandomObjects {
  const pick = <T>(values: readonly T[]): T => values[Math.floor(random.next() * values.length)] as T;

  const valueOf = (schema: Schema, field: Field | undefined, depth: number): unknown => {
    switch (schema.type) {
      case 'model':
        return modelValue(schema.fields, depth + 1);
      case 'list':
        return listValue(schema.items, field, depth);
      case 'map':
        return Object.fromEntries(
          words.filter(() => random.next() < 0.5).map((word) => [word, valueOf(schema.values, undefined, depth + 1)]),
        );
      default:
        return pick(scalars[schema.type] ?? words);
    }
  };

  const modelValue = (fields: Readonly<Record<string, Field>>, depth: number): Record<string, unknown> => {
    const chance = depth > 6 ? 0 : density;
    const chosen = Object.entries(fields).filter(([name, field]) => {
      return !serverFields.has(name) && (field.required || field.filled || random.next() < chance);
    });
    return Object.fromEntries(chosen.map(([name, field]) => [name, valueOf(field.schema, field, depth)]));
  };

  /**
   * Returns a random list. If the list is merged by key, every item has its key fields, and no two items have the same
   * key.
   */
  const listValue = (items: Schema, field: Field | undefined, depth: number): unknown => {
    const { mapKeys, patchMergeKey, listType } = field?.merging ?? {};
    const keys = mapKeys ?? (patchMergeKey === undefined ? [] : [patchMergeKey]);
    const drawn = words.filter(() => random.next() < 0.5).toSorted(() => random.next() - 0.5);
    // Never generate an empty required list, because Go distinguishes an empty list from a missing one, and Flotilla's
    // stored JSON does not.
    const some = drawn.length === 0 && field?.required === true ? ['a'] : drawn;
    const made = some.map((word) => {
      const value = valueOf(items, undefined, depth + 1);
      if (items.type !== 'model' || keys.length === 0) return items.type === 'string' ? word : value;
      const named = keys.map((key): [string, unknown] => {
        const type = items.fields[key]?.schema.type ?? 'string';
        return [key, type === 'string' ? word : 1 + words.indexOf(word)];
      });
      return { ...(value as object), ...Object.fromEntries(named) };
    });
    return listType === 'set' ? [...new Set(made)] : made;
  };

  return {
    object(kind) {
      const { apiVersion: _, kind: _kind, metadata: _metadata, status: _status, ...fields } = kind.model.fields;
      const labels = Object.fromEntries(words.filter(() => random.next() < 0.3).map((word) => [word, pick(words)]));
      const metadata = { name: 'x', ...(kind.namespaced && { namespace: 'default' }), labels };
      return { apiVersion: kind.apiVersion, kind: kind.kind, metadata, ...modelValue(fields, 0) };
    },
  };
}
