/**
 * Defines the paths that the kubelet shares with CSI drivers. They are the same as in Kubernetes, because the drivers'
 * manifests mount them.
 */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { registryName } from '../plugins/node-plugins.ts';
import { csiMountsName } from '../volume/csi-volumes.ts';

/** The directories that a driver's pod expects to exist. */
export const sharedNames = [registryName, 'plugins', 'pods'];

export interface VolumeId {
  readonly driver: string;
  readonly handle: string;
}

/**
 * Returns the directory in which the kubelet keeps its records of CSI volumes. The directory is not shared with
 * drivers. It exists only once a pod has used a CSI volume.
 */
export function csiRecordsIn(dataDirectory: string): string {
  return join(dataDirectory, 'csi-volumes');
}

export function sha256(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/** Returns the name under which a volume is listed in a Node's status. */
export function uniqueVolumeName({ driver, handle }: VolumeId): string {
  return `kubernetes.io/csi/${driver}^${handle}`;
}

export function stagingPathOf(directory: string, { driver, handle }: VolumeId): string {
  return join(directory, 'plugins/kubernetes.io/csi', driver, sha256(handle), 'globalmount');
}

/**
 * Returns the path at which a volume is published for a pod.
 * @param name the name of the PersistentVolume, or the name of an inline volume in its pod
 */
export function targetPathOf(
  directory: string,
  { uid, name }: { readonly uid: string; readonly name: string },
): string {
  return join(directory, 'pods', uid, 'volumes', csiMountsName, name, 'mount');
}
