/**
 * Admission plugins that assign the default StorageClass or IngressClass to a new PersistentVolumeClaim or Ingress that
 * does not specify a class.
 */
import {
  type Ingress,
  type KubeObject,
  type PersistentVolumeClaim,
  defaultClassAmong,
  ingressClasses,
  storageClassMarks,
  storageClasses,
} from '@flotilla/api';
import { type AdmissionPlugin, isCreation } from '../plugin.ts';

const oldStorageClass = 'volume.beta.kubernetes.io/storage-class';
export const oldIngressClass = 'kubernetes.io/ingress.class';

const ingressClassMarks = ['ingressclass.kubernetes.io/is-default-class'];

export const defaultStorageClass: AdmissionPlugin = {
  name: 'DefaultStorageClass',
  resources: ['persistentvolumeclaims'],
  async mutate(attributes, cluster) {
    const claim = attributes.object as PersistentVolumeClaim;
    const { storageClassName } = claim.spec;
    if (!isCreation(attributes) || storageClassName !== undefined || hasAnnotation(claim, oldStorageClass))
      return claim;
    const name = defaultClassAmong(await cluster.list(storageClasses), storageClassMarks);
    return name === undefined ? claim : { ...claim, spec: { ...claim.spec, storageClassName: name } };
  },
};

export const defaultIngressClass: AdmissionPlugin = {
  name: 'DefaultIngressClass',
  resources: ['ingresses.networking.k8s.io'],
  async mutate(attributes, cluster) {
    const ingress = attributes.object as Ingress;
    const { ingressClassName } = ingress.spec;
    if (!isCreation(attributes) || ingressClassName !== undefined || hasAnnotation(ingress, oldIngressClass)) {
      return ingress;
    }
    const name = defaultClassAmong(await cluster.list(ingressClasses), ingressClassMarks);
    return name === undefined ? ingress : { ...ingress, spec: { ...ingress.spec, ingressClassName: name } };
  },
};

function hasAnnotation({ metadata }: KubeObject, key: string): boolean {
  return metadata.annotations?.[key] !== undefined;
}
