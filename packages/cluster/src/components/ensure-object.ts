/** Keeps one of the objects that a cluster writes for itself. */
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { isRecord } from '@flotilla/base';
import type { WantedObject } from '../trust/objects.ts';

/** Creates the object, or gives it the wanted fields again. */
export async function ensure(
  api: ApiClient,
  { type, object, isEditable }: WantedObject,
  signal?: AbortSignal,
): Promise<void> {
  const resource = api.resource(type);
  const present = await unlessNotFound(resource.get(object.metadata, { signal }));
  if (present && (isEditable === true || includes(present, object))) return;
  const body = { apiVersion: type.apiVersion, kind: type.kind, ...object };
  await resource.patch(object.metadata, { type: 'application/apply-patch+yaml', body, force: true }, { signal });
}

/** Whether `present` has all fields of `wanted`, with their values. */
function includes(present: unknown, wanted: unknown): boolean {
  if (Array.isArray(wanted)) {
    return (
      Array.isArray(present) && present.length === wanted.length && wanted.every((one, i) => includes(present[i], one))
    );
  }
  if (!isRecord(wanted)) return present === wanted;
  return isRecord(present) && Object.entries(wanted).every(([key, value]) => includes(present[key], value));
}
