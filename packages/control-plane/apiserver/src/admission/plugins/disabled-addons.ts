/** Warns the creator of an Ingress or a PersistentVolumeClaim that needs a disabled add-on. It is served once that is enabled. */
import {
  type Ingress,
  type PersistentVolumeClaim,
  addonProblem,
  addonSettings,
  configMaps,
  ingressClasses,
  ingressControllerName,
  localProvisioner,
  storageClassNameOf,
  storageClasses,
} from '@flotilla/api';
import { type AdmissionAttributes, type AdmissionPlugin, type ClusterReader, isCreation } from '../plugin.ts';
import { oldIngressClass } from './default-class.ts';

/** The message for the user of an add-on that is on by default; undefined unless it is disabled. */
export async function disabledAddon(cluster: ClusterReader, name: string): Promise<string | undefined> {
  return addonProblem({ name }, await cluster.get(configMaps, addonSettings.name, addonSettings.namespace));
}

export const disabledAddons: AdmissionPlugin = {
  name: 'DisabledAddons',
  resources: ['ingresses.networking.k8s.io', 'persistentvolumeclaims'],
  async validate(attributes, cluster) {
    const addon = isCreation(attributes) && (await neededAddon(attributes, cluster));
    const problem = addon && (await disabledAddon(cluster, addon));
    if (problem) attributes.warn(problem);
  },
};

async function neededAddon({ resource, object }: AdmissionAttributes, cluster: ClusterReader) {
  if (resource.resource === 'persistentvolumeclaims') {
    const claim = object as PersistentVolumeClaim;
    const name = storageClassNameOf(claim);
    if (name === '' || claim.spec.volumeName) return undefined;
    return (await cluster.get(storageClasses, name))?.provisioner === localProvisioner ? 'storage' : undefined;
  }
  const name = (object as Ingress).spec.ingressClassName ?? object.metadata.annotations?.[oldIngressClass];
  if (!name) return 'ingress';
  return (await cluster.get(ingressClasses, name))?.spec.controller === ingressControllerName ? 'ingress' : undefined;
}
