/** The default StorageClass, which every kind of cluster creates while the add-on `storage` is enabled. */
import { localProvisioner, storageClasses } from '@flotilla/api';
import type { WantedObject } from './wanted-objects.ts';

/** Its volumes are directories. An existing class is left as it is. */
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
