/**
 * The ephemeral volume controller. For each generic ephemeral volume of a pod, it creates a PersistentVolumeClaim from
 * the volume's template. The pod owns the claim, so the claim is deleted with the pod.
 */
import {
  type PersistentVolumeClaim,
  type Pod,
  controllerReference,
  ephemeralClaimName,
  isControlledBy,
  isFinished,
  isTerminating,
  persistentVolumeClaims,
  pods,
} from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, keyOf } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { ControllerDefinition } from '../framework/controller.ts';

function needsClaims(pod: Pod): boolean {
  return !isTerminating(pod) && !isFinished(pod) && pod.spec.volumes?.some(({ ephemeral }) => ephemeral) === true;
}

export const ephemeralVolumeController: ControllerDefinition = {
  name: 'ephemeral-volume-controller',
  eventSource: 'ephemeral_volume',
  serviceAccount: 'ephemeral-volume-controller',
  workers: 5,
  reads: [pods, persistentVolumeClaims],
  register({ caches, client, recorder, enqueueOn }) {
    enqueueOn(pods, (pod) => (needsClaims(pod) ? [keyOf(pod)] : []));
    enqueueOn(persistentVolumeClaims, ({ metadata }, change) => {
      const owner = metadata.ownerReferences?.find(({ kind }) => kind === 'Pod');
      return change === 'deleted' && owner ? [`${metadata.namespace}/${owner.name}`] : [];
    });
    return async (key, signal) => {
      const pod = caches.of(pods).get(key);
      if (!pod || !needsClaims(pod)) return;
      for (const { name, ephemeral } of pod.spec.volumes ?? []) {
        const template = ephemeral?.volumeClaimTemplate;
        if (!template) continue;
        const at = { namespace: pod.metadata.namespace, name: ephemeralClaimName(pod.metadata.name, name) };
        const known = caches.of(persistentVolumeClaims).get(keyOf({ metadata: at }));
        if (known && !isControlledBy(known, pod)) {
          const message = `ephemeral volume ${name}: PVC ${keyOf(known)} was not created for pod ${key} (pod is not owner)`;
          recorder.record(pod, { type: 'Warning', reason: 'FailedBinding', message });
          throw new Error(message);
        }
        if (known) continue;
        const { labels, annotations } = template.metadata;
        const claim: PersistentVolumeClaim = {
          apiVersion: 'v1',
          kind: 'PersistentVolumeClaim',
          metadata: { ...at, labels, annotations, ownerReferences: [controllerReference(pod)] },
          spec: template.spec,
        };
        try {
          await client.resource(persistentVolumeClaims).create(claim, { signal });
        } catch (error) {
          if (isNamespaceTerminating(error)) return;
          const message = `ephemeral volume ${name}: create PVC ${at.name}: ${errorMessageOf(error)}`;
          if (!isAlreadyExists(error)) recorder.record(pod, { type: 'Warning', reason: 'FailedBinding', message });
          throw error;
        }
      }
    };
  },
};
