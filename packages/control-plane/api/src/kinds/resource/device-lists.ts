/** The lists of resource.k8s.io all have a maximum size. The items of a longer one are not validated: that may be costly. */
import { type FieldError, duplicateField, tooMany } from '../../field-error.ts';
import { checkEach, findRepeatedIndexes } from '../../validation/checks.ts';

interface ListRules<T> {
  /** Default: 32. */
  readonly max?: number;
  /** The key of an item, if keys must be unique. */
  readonly keyOf?: (item: T) => string;
}

export function listErrors<T>(
  items: readonly T[] | undefined,
  path: string,
  check: (item: T, path: string) => readonly FieldError[],
  { max = 32, keyOf }: ListRules<T> = {},
): readonly FieldError[] {
  if (items && items.length > max) return [tooMany(path, items.length, max)];
  const again = findRepeatedIndexes(items, (item) => keyOf?.(item) ?? '');
  return checkEach(items, path, (item, at, index) => [
    ...check(item, at),
    ...(again.has(index) ? [duplicateField(at, keyOf?.(item))] : []),
  ]);
}

export const byName = { keyOf: ({ name }: { readonly name: string }): string => name };
export const byValue = { keyOf: (value: string): string => value };
