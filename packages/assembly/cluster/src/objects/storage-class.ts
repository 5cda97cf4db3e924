/** Defines the default StorageClass, which every type of cluster creates while the `storage` add-on is enabled. */
import { localProvisioner, storageClasses } from '@flotilla/api';
import type { WantedObject } from './wanted-objects.ts';

/**
 * The StorageClass `standard`, whose volumes are local directories. An existing class with this name is not modified.
 */
export const defaultStorageClass: WantedObject = {
  type: storageClasses,
  object: {
    metadata: { name: 'standard', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
    provisioner: localProvisioner,
    reclaimPolicy: 'Delete',
    volumeBindingMode: 'WaitForFirstConsumer',
    allowVolumeExpansion: true,
  },
  isEditable: true,
};
