/** Splits the lists in a manifest into their items, as kubectl does. */
import { isRecord } from '../is-record.ts';

/**
 * Returns the objects of a document: the document itself, or the items of a list such as a `List` or a `RoleList`.
 * Lists may be nested. An item with neither `apiVersion` nor `kind` takes them from its list, because the API server
 * omits both.
 */
export function flattenLists(document: unknown): readonly unknown[] {
  if (!isRecord(document)) return [document];
  const { apiVersion, kind, metadata, items } = document;
  if (items !== null && !Array.isArray(items)) return [document];
  // A custom resource may have its own field `items`.
  if (typeof kind !== 'string' || (!kind.endsWith('List') && isRecord(metadata) && metadata['name'])) return [document];
  const type = { apiVersion, kind: kind.replace(/List$/, '') };
  return (items ?? []).flatMap((item: unknown) =>
    flattenLists(isRecord(item) && !item['apiVersion'] && !item['kind'] ? { ...item, ...type } : item),
  );
}
