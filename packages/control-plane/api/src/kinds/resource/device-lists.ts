/**
 * Validation of lists in the resource.k8s.io group, where every list has a maximum length. The items of a list that is
 * too long are not validated, because that could be expensive.
 */
import { type FieldError, duplicateField, tooMany } from '../../field-error.ts';
import { checkEach, findRepeatedIndexes } from '../../validation/checks.ts';

interface ListRules<T> {
  /** Maximum number of items in the list. Default: 32. */
  readonly max?: number;
  /** Returns the key of an item. If set, items with duplicate keys are rejected. */
  readonly keyOf?: (item: T) => string;
  /** Whether the error for a duplicate shows its key instead of the whole item. */
  readonly showsKey?: boolean;
}

export function listErrors<T>(
  items: readonly T[] | undefined,
  path: string,
  check: (item: T, path: string) => readonly FieldError[],
  { max = 32, keyOf, showsKey = false }: ListRules<T> = {},
): readonly FieldError[] {
  if (items && items.length > max) return [tooMany(path, items.length, max)];
  const again = findRepeatedIndexes(items, (item) => keyOf?.(item) ?? '');
  return checkEach(items, path, (item, at, index) => [
    ...check(item, at),
    ...(again.has(index) ? [duplicateField(at, showsKey ? keyOf?.(item) : item)] : []),
  ]);
}

export const byName = { keyOf: ({ name }: { readonly name: string }): string => name };
export const byValue = { keyOf: (value: string): string => value };
