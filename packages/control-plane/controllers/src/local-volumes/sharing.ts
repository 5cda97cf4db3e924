/**
 * Keeps a volume while another namespace uses its directory. The volume gets the reclaim policy `Retain` beforehand,
 * because a kubelet moves a released volume to the trash without asking a controller.
 */
import {
  type PersistentVolume,
  isReclaimable,
  persistentVolumes,
  sharedReclaimPolicyAnnotation,
  sharedVolumeOf,
  volumeDirectoryName,
  withAnnotations,
} from '@flotilla/api';
import type { Index } from '../caches/caches.ts';
import type { ControllerContext } from '../framework/controller.ts';

const bySharedVolume: Index<PersistentVolume> = {
  name: 'shared volume',
  valuesOf: (volume) => [sharedVolumeOf(volume) ?? []].flat(),
};

/** Returns the volume with the reclaim policy that it must have now, or undefined if it has that policy. */
export function withSharingPolicy(
  { caches }: ControllerContext,
  volume: PersistentVolume,
): PersistentVolume | undefined {
  if (volumeDirectoryName(volume) === undefined) return undefined;
  const { metadata, spec, status } = volume;
  const policy = spec.persistentVolumeReclaimPolicy;
  const former = metadata.annotations?.[sharedReclaimPolicyAnnotation];
  const change = (annotation: string | undefined, next: 'Retain' | 'Delete'): PersistentVolume => ({
    ...withAnnotations(volume, { [sharedReclaimPolicyAnnotation]: annotation }),
    spec: { ...spec, persistentVolumeReclaimPolicy: next },
  });
  if (caches.of(persistentVolumes).find(bySharedVolume, metadata.name).length > 0)
    return policy === 'Retain' && former !== undefined ? undefined : change(policy, 'Retain');
  // A volume that has lost its claim stays, because the projects that shared it expect it at their next start.
  if (former === undefined || isReclaimable(volume) || status?.phase !== 'Bound') return undefined;
  return change(undefined, former === 'Delete' ? former : 'Retain');
}
