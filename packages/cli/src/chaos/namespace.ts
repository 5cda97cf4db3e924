/** The namespace in which `flotilla chaos` writes. It is also a lock: two runs at once could take the store's quorum. */
import { namespaces } from '@flotilla/api';
import { type ApiClient, isAlreadyExists, isConflict, isNotFound, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, sleep, systemClock } from '@flotilla/base';
import { processIdentity } from '@flotilla/cluster';

export const chaosNamespace = 'flotilla-chaos';
/** Holds the `processIdentity` of the command that created the namespace, which begins with its pid. */
const ownerAnnotation = 'flotilla.dev/chaos-process';
const pollMs = 200;

/**
 * Creates the namespace, after deleting one that an earlier run has left.
 * @returns its uid
 * @throws OperatingError `CHAOS_RUNNING`, `NAMESPACE_TAKEN`
 */
export async function claimNamespace(api: ApiClient, signal: AbortSignal): Promise<string> {
  const client = api.resource(namespaces);
  const existing = await unlessNotFound(client.get({ name: chaosNamespace }, { signal }));
  const busy = new OperatingError('CHAOS_RUNNING', 'another `flotilla chaos` is running on this cluster');
  if (existing) {
    const owner = existing.metadata.annotations?.[ownerAnnotation];
    if (owner === undefined) {
      const text = `this command needs the namespace ${chaosNamespace} for itself, but somebody else has created one`;
      throw new OperatingError('NAMESPACE_TAKEN', text);
    }
    if (processIdentity(Number.parseInt(owner, 10)) === owner) throw busy;
    await deleteNamespace(api, existing.metadata.uid ?? '', signal);
  }
  const metadata = { name: chaosNamespace, annotations: { [ownerAnnotation]: processIdentity(process.pid) ?? '' } };
  try {
    // Without the signal: a namespace that was created must be known, so that it is deleted.
    return (await client.create({ apiVersion: 'v1', kind: 'Namespace', metadata })).metadata.uid ?? '';
  } catch (error) {
    throw isAlreadyExists(error) ? busy : error;
  }
}

/**
 * Deletes the namespace with this uid, and waits until it is gone. Retries until the signal is aborted.
 * @throws OperatingError `CLEANUP_FAILED`
 */
export async function deleteNamespace(api: ApiClient, uid: string, signal: AbortSignal): Promise<void> {
  const client = api.resource(namespaces);
  let reason = 'it is still terminating';
  while (!signal.aborted) {
    try {
      const { metadata } = await client.get({ name: chaosNamespace }, { signal });
      if (metadata.uid !== uid) return;
      if (!metadata.deletionTimestamp)
        await client.delete({ name: chaosNamespace }, { preconditions: { uid } }, { signal });
    } catch (error) {
      if (isNotFound(error)) return;
      if (!signal.aborted && !isConflict(error)) reason = errorMessageOf(error);
    }
    await sleep(systemClock, pollMs, signal);
  }
  throw new OperatingError(
    'CLEANUP_FAILED',
    `namespace ${chaosNamespace} is not deleted yet (${reason}); the next run deletes it`,
  );
}
