/**
 * The PersistentVolume binder, which binds volumes and claims one to one. `claim.ts` does the binding, and `volume.ts`
 * maintains the phase of each volume. Two claims never get the same volume, because there is only one worker and each
 * write applies only to the version that was read.
 */
import { type PersistentVolume, persistentVolumeClaims, persistentVolumes, pods, storageClasses } from '@flotilla/api';
import { isNotFound, keyOf } from '@flotilla/api-client';
import type { Index } from '../caches/caches.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { byClaim } from '../volume-protection/claims-of-pod.ts';
import { awaitsNode, bindClaim } from './claim.ts';
import { settleVolume } from './volume.ts';

const byClaimUid: Index<PersistentVolume> = {
  name: 'claim uid',
  valuesOf: ({ spec }) => (spec.claimRef?.uid ? [spec.claimRef.uid] : []),
};

export const volumeBinder: ControllerDefinition = {
  name: 'persistentvolume-binder-controller',
  eventSource: 'persistentvolume-controller',
  serviceAccount: 'persistent-volume-binder',
  workers: 1,
  reads: [persistentVolumes, persistentVolumeClaims, storageClasses, pods],
  register(context) {
    const { caches, enqueueOn } = context;
    const unbound = (): readonly string[] =>
      caches
        .of(persistentVolumeClaims)
        .list()
        .filter(({ status }) => status?.phase !== 'Bound')
        .map((claim) => `claim ${keyOf(claim)}`);
    enqueueOn(persistentVolumeClaims, (claim) => {
      const { volumeName = '' } = claim.spec;
      // Also queue the volumes whose `claimRef` points to this claim. A binding is written to the volume first, and the
      // claim may be deleted before its `volumeName` is set.
      const reserved = caches
        .of(persistentVolumes)
        .find(byClaimUid, claim.metadata.uid ?? '')
        .map(keyOf);
      const volumes = volumeName === '' ? reserved : [volumeName, ...reserved];
      return [`claim ${keyOf(claim)}`, ...volumes.map((name) => `volume ${name}`)];
    });
    enqueueOn(persistentVolumes, ({ metadata, spec }, change) => {
      const { namespace, name } = spec.claimRef ?? {};
      const claims = name === undefined ? (change === 'outdated' ? [] : unbound()) : [`claim ${namespace}/${name}`];
      return [`volume ${metadata.name}`, ...claims];
    });
    enqueueOn(storageClasses, unbound);
    enqueueOn(pods, (pod, change) =>
      change === 'added' && awaitsNode(pod) ? byClaim.valuesOf(pod).map((key) => `claim ${key}`) : [],
    );

    return async (key, signal) => {
      const [sort, name = ''] = key.split(' ');
      try {
        if (sort === 'claim') {
          const claim = caches.of(persistentVolumeClaims).get(name);
          if (claim) await bindClaim(context, claim, signal);
        } else {
          const volume = caches.of(persistentVolumes).get(name);
          if (volume) await settleVolume(context, volume, signal);
        }
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
    };
  },
};
