/**
 * The storage of a new cluster: a default class whose volumes are directories of this machine. An existing class is not
 * changed.
 */
import { type StorageClass, localProvisioner, storageClasses } from '@flotilla/api';
import { type ApiClient, isAlreadyExists } from '@flotilla/api-client';

const standard: StorageClass = {
  apiVersion: storageClasses.apiVersion,
  kind: storageClasses.kind,
  metadata: { name: 'standard', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
  provisioner: localProvisioner,
  reclaimPolicy: 'Delete',
  volumeBindingMode: 'WaitForFirstConsumer',
  allowVolumeExpansion: true,
};

export async function publishStorageClass(client: ApiClient): Promise<void> {
  try {
    await client.resource(storageClasses).create(standard);
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
  }
}
