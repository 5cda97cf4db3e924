/**
 * Warns the client that creates an Ingress or PersistentVolumeClaim if the add-on that would serve it is disabled. The
 * object is accepted, and is served once the add-on is enabled.
 */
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

/** Returns the warning to show if an add-on that is enabled by default has been disabled, and otherwise undefined. */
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
