/**
 * Adds a protection finalizer to new objects of some kinds, so that they are not deleted while in use. Controllers
 * remove the finalizer once nothing uses the object.
 */
import type { KubeObject } from '@flotilla/api';
import { type AdmissionPlugin, isCreation, qualifiedName } from '../plugin.ts';

function protection(name: string, finalizerByResource: Readonly<Record<string, string>>): AdmissionPlugin {
  return {
    name,
    resources: Object.keys(finalizerByResource),
    mutate(attributes): KubeObject {
      const { object, resource } = attributes;
      const own = finalizerByResource[qualifiedName(resource)];
      const present = object.metadata.finalizers ?? [];
      if (!isCreation(attributes) || own === undefined || present.includes(own)) return object;
      return { ...object, metadata: { ...object.metadata, finalizers: [...present, own] } };
    },
  };
}

export const storageObjectInUseProtection = protection('StorageObjectInUseProtection', {
  persistentvolumeclaims: 'kubernetes.io/pvc-protection',
  persistentvolumes: 'kubernetes.io/pv-protection',
  'volumeattributesclasses.storage.k8s.io': 'kubernetes.io/vac-protection',
});

export const podGroupProtection = protection('PodGroupProtection', {
  'podgroups.scheduling.k8s.io': 'scheduling.k8s.io/podgroup-protection',
});
