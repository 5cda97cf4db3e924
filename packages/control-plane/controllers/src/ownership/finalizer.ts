/** Removes a finalizer from an object, so that its deletion can finish. */
import type { KubeObject } from '@flotilla/api';
import { type ResourceType, unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';

interface Held<T extends KubeObject> {
  readonly type: ResourceType<T>;
  readonly object: T;
  readonly finalizer: string;
}

/** Returns true if the object is being deleted and still has the finalizer. */
export function isHeldBy(finalizer: string, { metadata }: KubeObject): boolean {
  return metadata.deletionTimestamp !== undefined && metadata.finalizers?.includes(finalizer) === true;
}

export async function removeFinalizer<T extends KubeObject>(
  { client }: Pick<ControllerContext, 'client'>,
  { type, object, finalizer }: Held<T>,
  signal: AbortSignal,
): Promise<void> {
  const finalizers = object.metadata.finalizers?.filter((one) => one !== finalizer);
  await unlessNotFound(
    client.resource(type).update({ ...object, metadata: { ...object.metadata, finalizers } }, { signal }),
  );
}
