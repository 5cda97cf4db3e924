/**
 * Creates and deletes the namespace in which `flotilla chaos` writes. The namespace also acts as a lock, because two
 * concurrent runs could make the store lose its quorum.
 */
import { type Annotation, namespaces } from '@flotilla/api';
import { type ApiClient, isAlreadyExists, isConflict, isNotFound, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, poll, systemClock } from '@flotilla/base';
import { processIdentity } from '@flotilla/cluster';

export const chaosNamespace = 'flotilla-chaos';
/**
 * The annotation that records which process created the namespace. Its value is that process's `processIdentity`, which
 * begins with the PID.
 */
const ownerAnnotation = 'flotilla.dev/chaos-process' satisfies Annotation<{
  on: 'Namespace';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
const pollMs = 200;

/**
 * Creates the test namespace and returns its UID. First deletes a namespace that an earlier run left behind.
 * @throws OperatingError `CHAOS_RUNNING` if another run is using the namespace
 * @throws OperatingError `NAMESPACE_TAKEN` if the namespace exists but was not created by `flotilla chaos`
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
    // The create request gets no abort signal. If it were canceled, the namespace might be created without this command
    // learning its UID, and would not be deleted.
    return (await client.create({ apiVersion: 'v1', kind: 'Namespace', metadata })).metadata.uid ?? '';
  } catch (error) {
    throw isAlreadyExists(error) ? busy : error;
  }
}

/**
 * Deletes the test namespace if it has this UID, and waits until the deletion is complete. Retries after errors.
 * @throws OperatingError `CLEANUP_FAILED` if the signal is aborted first
 */
export async function deleteNamespace(api: ApiClient, uid: string, signal: AbortSignal): Promise<void> {
  const client = api.resource(namespaces);
  let reason = 'it is still terminating';
  const isGone = async (): Promise<boolean> => {
    try {
      const { metadata } = await client.get({ name: chaosNamespace }, { signal });
      if (metadata.uid !== uid) return true;
      if (!metadata.deletionTimestamp)
        await client.delete({ name: chaosNamespace }, { preconditions: { uid } }, { signal });
    } catch (error) {
      if (isNotFound(error)) return true;
      if (!signal.aborted && !isConflict(error)) reason = errorMessageOf(error);
    }
    return false;
  };
  await poll(isGone, { clock: systemClock, signal, interval: pollMs }).catch(() => {
    const text = `namespace ${chaosNamespace} is not deleted yet (${reason}); the next run deletes it`;
    throw new OperatingError('CLEANUP_FAILED', text);
  });
}
