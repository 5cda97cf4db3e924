/**
 * Adds protection finalizers to PersistentVolumeClaims, PersistentVolumes and VolumeAttributesClasses, so that they are
 * not deleted while in use. Controllers remove the finalizer once nothing uses the object.
 */
import type { KubeObject } from '@flotilla/api';
import { type AdmissionPlugin, isCreation } from '../plugin.ts';

const finalizers: Readonly<Record<string, string>> = {
  persistentvolumeclaims: 'kubernetes.io/pvc-protection',
  persistentvolumes: 'kubernetes.io/pv-protection',
  'volumeattributesclasses.storage.k8s.io': 'kubernetes.io/vac-protection',
};

export const storageObjectInUseProtection: AdmissionPlugin = {
  name: 'StorageObjectInUseProtection',
  resources: Object.keys(finalizers),
  mutate(attributes): KubeObject {
    const { object, resource } = attributes;
    const own = finalizers[resource.group === '' ? resource.resource : `${resource.resource}.${resource.group}`];
    const present = object.metadata.finalizers ?? [];
    if (!isCreation(attributes) || own === undefined || present.includes(own)) return object;
    return { ...object, metadata: { ...object.metadata, finalizers: [...present, own] } };
  },
};
