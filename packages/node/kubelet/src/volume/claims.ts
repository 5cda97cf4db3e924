/** Resolves a pod's PersistentVolumeClaims to their PersistentVolumes and host paths. */
import { realpathSync } from 'node:fs';
import {
  type HostPathVolumeSource,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type Volume,
  awaitsData,
  controllerOf,
  persistentVolumeClaims,
  persistentVolumes,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { podIdentityOf } from '../pod/pod-identity.ts';

export interface ClaimRequest {
  readonly client: ApiClient;
  readonly pod: Pod;
  readonly volume: Volume;
  readonly signal: AbortSignal;
}

export interface BoundClaim {
  readonly claim: PersistentVolumeClaim;
  readonly persistentVolume: PersistentVolume;
}

/**
 * Reads the claim of a `persistentVolumeClaim` or `ephemeral` volume, and its PersistentVolume. Returns undefined for
 * other kinds of volume.
 * @throws OperatingError `MOUNT_FAILED` if the claim is unbound, awaits its data, or is another pod's ephemeral claim
 */
export async function readClaim({ client, pod, volume, signal }: ClaimRequest): Promise<BoundClaim | undefined> {
  const { namespace, name: podName, uid } = podIdentityOf(pod);
  const name = volume.ephemeral ? `${podName}-${volume.name}` : volume.persistentVolumeClaim?.claimName;
  if (name === undefined) return undefined;
  const claim = await client.resource(persistentVolumeClaims).get({ namespace, name }, { signal });
  if (volume.ephemeral && controllerOf(claim)?.uid !== uid) {
    throw new OperatingError('MOUNT_FAILED', `PVC ${namespace}/${name} was not created for the pod (pod is not owner)`);
  }
  if (awaitsData(claim))
    throw new OperatingError('MOUNT_FAILED', `PVC ${namespace}/${name} is waiting for its data after a restore`);
  const { volumeName = '' } = claim.spec;
  if (volumeName === '' || claim.status?.phase !== 'Bound') {
    throw new OperatingError('MOUNT_FAILED', `error processing PVC ${namespace}/${name}: PVC is not bound`);
  }
  return { claim, persistentVolume: await client.resource(persistentVolumes).get({ name: volumeName }, { signal }) };
}

export interface ClaimedPath {
  readonly path: string;
  /**
   * True if the pod's `fsGroup` is applied to the volume's files. As in Kubernetes, that is so for a `local` volume but
   * never for a `hostPath`.
   */
  readonly takesGroup: boolean;
}

/**
 * Prepares a `hostPath` or `local` PersistentVolume that is not from the built-in provisioner, and returns its path on
 * the machine.
 * @throws OperatingError `MOUNT_FAILED`, `VOLUME_UNSUPPORTED`
 */
export function prepareClaimedPath(
  { metadata, spec: { hostPath, local } }: PersistentVolume,
  prepareHostPath: (source: HostPathVolumeSource) => string,
): ClaimedPath {
  if (hostPath) return { path: prepareHostPath(hostPath), takesGroup: false };
  if (local) return { path: realpathSync(prepareHostPath({ path: local.path, type: 'Directory' })), takesGroup: true };
  throw new OperatingError(
    'VOLUME_UNSUPPORTED',
    `the volume ${metadata.name} is not a csi, nfs, hostPath or local volume`,
  );
}
