/**
 * The volume expansion controller. It grows a volume when its claim requests more storage, which admission permits only
 * if the StorageClass allows expansion. Built-in local volumes are directories without a size limit, so only their
 * recorded capacity changes. All other volumes must be expanded by their own driver.
 */
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  compareQuantities,
  isBound,
  localProvisioner,
  parseQuantity,
  persistentVolumeClaims,
  persistentVolumes,
  provisionedByAnnotation,
} from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';

export const volumeExpander: ControllerDefinition = {
  name: 'persistentvolume-expander-controller',
  eventSource: 'volume_expand',
  serviceAccount: 'expand-controller',
  workers: 2,
  reads: [persistentVolumeClaims, persistentVolumes],
  register(context) {
    const { caches, recorder, enqueueOn } = context;
    enqueueOn(persistentVolumeClaims, (claim) => (isTooSmall(claim) ? [keyOf(claim)] : []));
    return async (key, signal) => {
      const claim = caches.of(persistentVolumeClaims).get(key);
      if (!claim || !isTooSmall(claim)) return;
      const volume = caches.of(persistentVolumes).get(claim.spec.volumeName ?? '');
      if (!volume) return;
      if (volume.metadata.annotations?.[provisionedByAnnotation] !== localProvisioner) {
        const message = 'waiting for an external controller to expand this PVC';
        return recorder.record(claim, { type: 'Normal', reason: 'ExternalExpanding', message });
      }
      await unlessNotFound(expand(context, { claim, volume }, signal));
    };
  },
};

const wantedBy = ({ spec }: PersistentVolumeClaim): string => spec.resources?.requests?.['storage'] ?? '0';

function isBelow(size: string | undefined, wanted: string): boolean {
  return compareQuantities(parseQuantity(size ?? '0'), parseQuantity(wanted)) < 0;
}

function isTooSmall(claim: PersistentVolumeClaim): boolean {
  const { phase, capacity } = claim.status ?? {};
  return isBound(claim) && phase === 'Bound' && isBelow(capacity?.['storage'], wantedBy(claim));
}

interface Pair {
  readonly claim: PersistentVolumeClaim;
  readonly volume: PersistentVolume;
}

/**
 * Raises the capacity of the volume and then that of the claim. This order ensures that a claim never reports more
 * capacity than its volume has.
 */
async function expand(
  { client, recorder }: ControllerContext,
  { claim, volume }: Pair,
  signal: AbortSignal,
): Promise<void> {
  const storage = wantedBy(claim);
  if (isBelow(volume.spec.capacity?.['storage'], storage)) {
    const spec = { ...volume.spec, capacity: { ...volume.spec.capacity, storage } };
    await client.resource(persistentVolumes).update({ ...volume, spec }, { signal });
  }
  const status = { ...claim.status, capacity: { ...claim.status?.capacity, storage } };
  await client.resource(persistentVolumeClaims).updateStatus({ ...claim, status }, { signal });
  const message = `ExpandVolume succeeded for volume ${keyOf(claim)}`;
  recorder.record(claim, { type: 'Normal', reason: 'VolumeResizeSuccessful', message });
}
