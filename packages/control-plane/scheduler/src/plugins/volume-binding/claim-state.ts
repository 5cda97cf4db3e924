/**
 * Looks up a pod's PVCs and classifies them as bound, waiting for a node to be chosen, or blocking the pod from being
 * scheduled.
 */
import {
  type PersistentVolumeClaim,
  type Pod,
  awaitsData,
  isBound,
  isControlledBy,
  persistentVolumeClaims,
  persistentVolumes,
  readHold,
  storageClassNameOf,
  storageClasses,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { PluginContext } from '../../framework/plugin.ts';
import { listPodClaims } from '../../volumes/pod-claims.ts';

export type ClaimState =
  | {
      readonly outcome: 'ready';
      readonly bound: readonly PersistentVolumeClaim[];
      /** The unbound `WaitForFirstConsumer` PVCs, which are bound to volumes after a node is chosen. */
      readonly waiting: readonly PersistentVolumeClaim[];
    }
  /** The pod cannot be scheduled to any node until one of its PVCs changes. */
  | { readonly outcome: 'blocked'; readonly reason: string };

const blocked = (reason: string): ClaimState => ({ outcome: 'blocked', reason });

export function computeClaimState(pod: Pod, { cache }: Pick<PluginContext, 'cache'>): ClaimState {
  const bound: PersistentVolumeClaim[] = [];
  const waiting: PersistentVolumeClaim[] = [];
  for (const { name, isEphemeral } of listPodClaims(pod)) {
    const claim = cache(persistentVolumeClaims).get(nameKey({ namespace: pod.metadata.namespace, name }));
    const quoted = JSON.stringify(name);
    if (!claim) {
      if (!isEphemeral) return blocked(`persistentvolumeclaim ${quoted} not found`);
      return blocked(`waiting for ephemeral volume controller to create the persistentvolumeclaim ${quoted}`);
    }
    if (claim.status?.phase === 'Lost') {
      const lost = JSON.stringify(claim.spec.volumeName ?? '');
      return blocked(`persistentvolumeclaim ${quoted} bound to non-existent persistentvolume ${lost}`);
    }
    if (claim.metadata.deletionTimestamp !== undefined)
      return blocked(`persistentvolumeclaim ${quoted} is being deleted`);
    if (awaitsData(claim)) return blocked(`persistentvolumeclaim ${quoted} is waiting for its data after a restore`);
    if (isEphemeral && !isControlledBy(claim, pod)) {
      const { namespace } = pod.metadata;
      return blocked(
        `PVC ${namespace}/${name} was not created for pod ${namespace}/${pod.metadata.name} (pod is not owner)`,
      );
    }
    // Block the pod while its PersistentVolume has a hold (a lock that a command takes, for example to move the
    // volume). The volume may be on a different node when the hold is released.
    const volume = cache(persistentVolumes).get(claim.spec.volumeName ?? '');
    const hold = volume && readHold(volume);
    if (hold) return blocked(`persistentvolumeclaim ${quoted} is held for ${hold.purpose}`);
    const isDelayed =
      cache(storageClasses).get(storageClassNameOf(claim))?.volumeBindingMode === 'WaitForFirstConsumer';
    if (isBound(claim)) bound.push(claim);
    else if (isDelayed && (claim.spec.volumeName ?? '') === '') waiting.push(claim);
    else return blocked('pod has unbound immediate PersistentVolumeClaims');
  }
  return { outcome: 'ready', bound, waiting };
}
