/**
 * Reconciles the phase of one PersistentVolume, depending on whether a claim is bound to it and whether that claim has
 * been deleted.
 */
import {
  type PersistentVolume,
  isReservedFor,
  persistentVolumeClaims,
  persistentVolumes,
  provisionedByAnnotation,
} from '@flotilla/api';
import { nameKey, unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';

export async function settleVolume(
  context: ControllerContext,
  volume: PersistentVolume,
  signal: AbortSignal,
): Promise<void> {
  const { claimRef, persistentVolumeReclaimPolicy: policy = 'Retain' } = volume.spec;
  const { uid = '', namespace, name = '' } = claimRef ?? {};
  // A volume without a uid in its `claimRef` is not bound. At most it is reserved for a future claim with that name.
  if (uid === '') return await writePhase(context, volume, 'Available', signal);
  const claim = await findClaim(context, { namespace, name, uid }, signal);
  if (claim && isReservedFor(volume, claim)) {
    const isBound = claim.spec.volumeName === volume.metadata.name;
    return isBound ? await writePhase(context, volume, 'Bound', signal) : undefined;
  }
  const isOurs = volume.metadata.annotations?.[provisionedByAnnotation] === undefined;
  if (policy === 'Retain' || !isOurs) return await writePhase(context, volume, 'Released', signal);
  const what = policy === 'Recycle' ? 'recyclable' : 'deletable';
  const message = `error getting ${what} volume plugin for volume "${volume.metadata.name}": no volume plugin matched`;
  if (volume.status?.phase !== 'Failed') {
    const reason = policy === 'Recycle' ? 'VolumeFailedRecycle' : 'VolumeFailedDelete';
    context.recorder.record(volume, { type: 'Warning', reason, message });
  }
  await writePhase(context, volume, 'Failed', signal, message);
}

/**
 * Returns the claim that a volume refers to. If the cache has no claim with that uid, the claim is read from the API
 * server, so that a stale cache cannot cause the volume to be released too early.
 */
async function findClaim(
  { caches, client }: ControllerContext,
  { uid, ...at }: { readonly namespace: string | undefined; readonly name: string; readonly uid: string },
  signal: AbortSignal,
) {
  const cached = caches.of(persistentVolumeClaims).get(nameKey(at));
  if (cached?.metadata.uid === uid) return cached;
  return await unlessNotFound(client.resource(persistentVolumeClaims).get(at, { signal }));
}

async function writePhase(
  { client }: ControllerContext,
  volume: PersistentVolume,
  phase: string,
  signal: AbortSignal,
  message?: string,
): Promise<void> {
  if (volume.status?.phase === phase) return;
  const status = { ...volume.status, phase, message };
  await client.resource(persistentVolumes).updateStatus({ ...volume, status }, { signal });
}
