/**
 * Supports the migration from client-side apply to server-side apply. Client-side `kubectl apply` stores the applied
 * configuration in an annotation. When kubectl later applies server-side, it may take over the fields that still match
 * the annotation without a conflict, even if another manager is recorded for them. The annotation is kept up to date
 * for clients that still read it.
 */
import { isRecord, parseExactJson } from '@flotilla/base';
import type { Kind } from '../kind.ts';
import { inOrder } from '../object-rules.ts';
import type { KubeObject } from '../object.ts';
import { goJson } from '../protobuf/go-json.ts';
import { compareFieldByField } from './compare.ts';
import { type FieldSet, subtractFieldSet, emptySet } from './field-set.ts';
import { setOfValue } from './set-of-value.ts';
import { rootPlace } from './shape.ts';

export const lastAppliedAnnotation = 'kubectl.kubernetes.io/last-applied-configuration';
/** The name of kubectl's field manager, which is the only manager that takes over the fields of client-side apply. */
export const kubectl = 'kubectl';

function parsed(text: string): unknown {
  try {
    return parseExactJson(text);
  } catch {
    // Any client can write anything into an annotation, so invalid JSON is treated as if there were no annotation.
    return undefined;
  }
}

/** Returns the fields that the last client-side apply set and that have not been changed since. */
export function lastAppliedFields(kind: Kind, live: KubeObject): FieldSet {
  const text = live.metadata.annotations?.[lastAppliedAnnotation];
  const applied = text === undefined ? undefined : parsed(text);
  if (!isRecord(applied)) return emptySet;
  const place = rootPlace(kind);
  const { added, modified, removed } = compareFieldByField(place, applied, live);
  return [added, modified, removed].reduce(subtractFieldSet, setOfValue(place, applied));
}

/**
 * Returns the object with its last-applied-configuration annotation set to the applied `fields`. An object without that
 * annotation is returned unchanged.
 */
export function withLastApplied(object: KubeObject, fields: unknown): KubeObject {
  const { annotations } = object.metadata;
  if (annotations?.[lastAppliedAnnotation] === undefined || !isRecord(fields)) return object;
  const { metadata } = fields as { readonly metadata?: KubeObject['metadata'] };
  const { [lastAppliedAnnotation]: _, ...others } = metadata?.annotations ?? {};
  const bare = metadata?.annotations ? { ...fields, metadata: { ...metadata, annotations: others } } : fields;
  const renewed = { ...annotations, [lastAppliedAnnotation]: `${goJson(inOrder(bare))}\n` };
  return { ...object, metadata: { ...object.metadata, annotations: renewed } };
}
