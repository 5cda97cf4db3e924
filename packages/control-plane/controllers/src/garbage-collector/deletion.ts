/**
 * The API writes of the garbage collector. Each write has a precondition, so that it applies only to the cached version
 * of the object. A write to an object that was already deleted is not an error.
 */
import type { KubeObject } from '@flotilla/api';
import { type ApiClient, isConflict, isNotFound } from '@flotilla/api-client';
import { withoutOwners } from '../ownership/claim.ts';
import type { Placed } from './graph.ts';

export const foregroundFinalizer = 'foregroundDeletion';
export const orphanFinalizer = 'orphan';

export type Propagation = 'Background' | 'Foreground' | 'Orphan';

export interface Collector {
  delete(placed: Placed, propagationPolicy: Propagation, signal: AbortSignal): Promise<void>;
  removeOwners(placed: Placed, uids: ReadonlySet<string>, signal: AbortSignal): Promise<void>;
  removeFinalizer(placed: Placed, finalizer: string, signal: AbortSignal): Promise<void>;
}

export function createCollector(client: ApiClient): Collector {
  const update = async ({ type }: Placed, object: KubeObject, signal: AbortSignal): Promise<void> => {
    await unlessGone(client.resource(type).update(object, { signal }));
  };
  return {
    async delete({ type, object }, propagationPolicy, signal) {
      const { name, namespace, uid = '', resourceVersion } = object.metadata;
      const options = { preconditions: { uid, resourceVersion }, propagationPolicy };
      const deleting = client.resource(type).delete({ name, namespace }, options, { signal });
      // A conflict is ignored, because the newer version of the object may have different owners or none. The object is
      // evaluated again when that version reaches the cache.
      await unlessGone(deleting, isConflict);
    },
    removeOwners: (placed, uids, signal) => update(placed, withoutOwners(placed.object, uids), signal),
    async removeFinalizer(placed, finalizer, signal) {
      const { object } = placed;
      const finalizers = (object.metadata.finalizers ?? []).filter((name) => name !== finalizer);
      await update(placed, { ...object, metadata: { ...object.metadata, finalizers } }, signal);
    },
  };
}

async function unlessGone(write: Promise<unknown>, also: (error: unknown) => boolean = () => false): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!isNotFound(error) && !also(error)) throw error;
  }
}
