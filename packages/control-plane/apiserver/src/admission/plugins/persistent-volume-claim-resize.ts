/**
 * The PersistentVolumeClaimResize admission plugin. It allows a claim to be expanded only if the claim is bound and its
 * StorageClass has `allowVolumeExpansion`.
 */
import {
  type PersistentVolumeClaim,
  compareQuantities,
  parseQuantity,
  storageClasses,
  storageClassNameOf,
} from '@flotilla/api';
import { type AdmissionPlugin, admissionRejection } from '../plugin.ts';

export const persistentVolumeClaimResize: AdmissionPlugin = {
  name: 'PersistentVolumeClaimResize',
  resources: ['persistentvolumeclaims'],
  async validate(attributes, cluster) {
    const { operation, subresource, object, current } = attributes;
    if (operation !== 'UPDATE' || subresource !== '' || !current) return;
    const [claim, old] = [object as PersistentVolumeClaim, current as PersistentVolumeClaim];
    if (compareQuantities(sizeOf(claim), sizeOf(old)) <= 0) return;
    if (old.status?.phase !== 'Bound') {
      throw admissionRejection(attributes, 'Only bound persistent volume claims can be expanded');
    }
    const [name, oldName] = [storageClassNameOf(claim), storageClassNameOf(old)];
    const storageClass = name === '' || name !== oldName ? undefined : await cluster.get(storageClasses, name);
    if (storageClass?.allowVolumeExpansion === true) return;
    throw admissionRejection(
      attributes,
      'only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize',
    );
  },
};

function sizeOf({ spec }: PersistentVolumeClaim) {
  return parseQuantity(spec.resources?.requests?.['storage'] ?? '0');
}
