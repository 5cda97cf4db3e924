/**
 * The controllers that prevent the deletion of storage that is in use. Admission adds a finalizer to
 * PersistentVolumeClaims, PersistentVolumes and VolumeAttributesClasses. These controllers remove it once the object is
 * being deleted and is unused. A claim is in use if a scheduled, unfinished pod refers to it, a volume if it is bound
 * to a claim, and a class if a claim or a volume refers to it.
 */
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  attributesClassNamesOf,
  isFinished,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  volumeAttributesClasses,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { blockedDeletions, formatObjectSample } from '../framework/blocked-deletions.ts';
import type { Index } from '../caches/caches.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { isHeldBy, removeFinalizer } from '../ownership/finalizer.ts';
import { byClaim } from './claims-of-pod.ts';
import { updateUnusedCondition } from './unused-condition.ts';

const claimFinalizer = 'kubernetes.io/pvc-protection';
const volumeFinalizer = 'kubernetes.io/pv-protection';
const classFinalizer = 'kubernetes.io/vac-protection';

const claimsByClass: Index<PersistentVolumeClaim> = { name: 'attributes class', valuesOf: attributesClassNamesOf };
const volumesByClass: Index<PersistentVolume> = {
  name: 'attributes class',
  valuesOf: ({ spec }) => (spec.volumeAttributesClassName ? [spec.volumeAttributesClassName] : []),
};

export const claimProtectionController: ControllerDefinition = {
  name: 'persistentvolumeclaim-protection-controller',
  serviceAccount: 'pvc-protection-controller',
  workers: 2,
  reads: [persistentVolumeClaims, pods],
  register(context) {
    const { caches, client, enqueueOn } = context;
    const blocked = blockedDeletions(context);
    enqueueOn(persistentVolumeClaims, (claim) => [keyOf(claim)]);
    enqueueOn(pods, byClaim.valuesOf);
    return async (key, signal) => {
      const claim = caches.of(persistentVolumeClaims).get(key);
      if (!claim) return undefined;
      if (!isHeldBy(claimFinalizer, claim)) return await updateUnusedCondition(context, claim, signal);
      const uses = (pod: Pod): boolean => !isFinished(pod) && (pod.spec.nodeName ?? '') !== '';
      const users = caches.of(pods).find(byClaim, key).filter(uses);
      if (users.length > 0) return await blocked.tell(claim, `Still used by ${formatObjectSample(users)}`, signal);
      // Confirm with a list from the API server, because the cache may not yet show a pod that was just scheduled.
      const { namespace } = claim.metadata;
      const { items } = await client.resource(pods).list({ namespace, signal });
      if (items.some((pod) => uses(pod) && byClaim.valuesOf(pod).includes(key))) return undefined;
      const object = await blocked.end(claim, signal);
      return await removeFinalizer(
        context,
        { type: persistentVolumeClaims, object, finalizer: claimFinalizer },
        signal,
      );
    };
  },
};

export const volumeProtectionController: ControllerDefinition = {
  name: 'persistentvolume-protection-controller',
  serviceAccount: 'pv-protection-controller',
  workers: 2,
  reads: [persistentVolumes],
  register(context) {
    const { caches, enqueueOn } = context;
    const blocked = blockedDeletions(context);
    enqueueOn(persistentVolumes, (volume) => (isHeldBy(volumeFinalizer, volume) ? [keyOf(volume)] : []));
    return async (key, signal) => {
      const volume = caches.of(persistentVolumes).get(key);
      if (!volume || !isHeldBy(volumeFinalizer, volume)) return undefined;
      if (volume.status?.phase === 'Bound') {
        const { namespace, name } = volume.spec.claimRef ?? {};
        return await blocked.tell(volume, `Still bound to PersistentVolumeClaim ${namespace}/${name}`, signal);
      }
      return await removeFinalizer(
        context,
        { type: persistentVolumes, object: volume, finalizer: volumeFinalizer },
        signal,
      );
    };
  },
};

export const attributesClassProtectionController: ControllerDefinition = {
  name: 'volumeattributesclass-protection-controller',
  serviceAccount: 'volumeattributesclass-protection-controller',
  workers: 1,
  reads: [volumeAttributesClasses, persistentVolumeClaims, persistentVolumes],
  register(context) {
    const { caches, client, enqueueOn } = context;
    const blocked = blockedDeletions(context);
    enqueueOn(volumeAttributesClasses, (object) => (isHeldBy(classFinalizer, object) ? [keyOf(object)] : []));
    enqueueOn(persistentVolumeClaims, claimsByClass.valuesOf);
    enqueueOn(persistentVolumes, volumesByClass.valuesOf);
    return async (name, signal) => {
      const object = caches.of(volumeAttributesClasses).get(name);
      if (!object || !isHeldBy(classFinalizer, object)) return undefined;
      const users = [
        ...caches.of(persistentVolumeClaims).find(claimsByClass, name),
        ...caches.of(persistentVolumes).find(volumesByClass, name),
      ];
      if (users.length > 0) return await blocked.tell(object, `Still used by ${formatObjectSample(users)}`, signal);
      // Confirm with lists from the API server, because the caches may not yet show a claim or a volume that was just
      // created.
      const claims = await client.resource(persistentVolumeClaims).list({ signal });
      const volumes = await client.resource(persistentVolumes).list({ signal });
      const used = [...claims.items.flatMap(claimsByClass.valuesOf), ...volumes.items.flatMap(volumesByClass.valuesOf)];
      if (used.includes(name)) return undefined;
      return await removeFinalizer(
        context,
        { type: volumeAttributesClasses, object, finalizer: classFinalizer },
        signal,
      );
    };
  },
};
