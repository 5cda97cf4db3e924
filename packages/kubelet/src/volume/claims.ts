/** Resolves persistent volume claims. The only volumes that a node can provide are paths on its machine. */
import { realpathSync } from 'node:fs';
import { controllerOf, persistentVolumeClaims, persistentVolumes, type Pod, type Volume } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { prepareHostPath } from './host-path.ts';

/** The claim that a volume names, or that was made for it; undefined for other volumes. */
export function claimOf({ metadata }: Pod, { name, persistentVolumeClaim, ephemeral }: Volume): string | undefined {
  return persistentVolumeClaim?.claimName ?? (ephemeral ? `${metadata.name}-${name}` : undefined);
}

export interface ClaimRequest {
  readonly client: ApiClient;
  readonly namespace: string;
  readonly claim: string;
  /** The uid of the pod for which the claim must have been made. Undefined: the pod names the claim itself. */
  readonly owner: string | undefined;
  readonly signal: AbortSignal;
}

export interface ClaimedPath {
  readonly path: string;
  /** As in Kubernetes, `fsGroup` changes the files of a `local` volume, and never those of a `hostPath`. */
  readonly takesGroup: boolean;
}

/** @throws OperatingError `MOUNT_FAILED` while there is no such path */
export async function prepareClaim({ client, namespace, claim, owner, signal }: ClaimRequest): Promise<ClaimedPath> {
  const { metadata, spec, status } = await client
    .resource(persistentVolumeClaims)
    .get({ namespace, name: claim }, { signal });
  if (owner !== undefined && controllerOf({ metadata })?.uid !== owner) {
    throw new OperatingError(
      'MOUNT_FAILED',
      `PVC ${namespace}/${claim} was not created for the pod (pod is not owner)`,
    );
  }
  const name = spec.volumeName ?? '';
  if (name === '' || status?.phase !== 'Bound') {
    throw new OperatingError('MOUNT_FAILED', `error processing PVC ${namespace}/${claim}: PVC is not bound`);
  }
  const volume = await client.resource(persistentVolumes).get({ name }, { signal });
  const { hostPath, local } = volume.spec;
  if (hostPath) return { path: prepareHostPath(hostPath), takesGroup: false };
  if (local) return { path: realpathSync(prepareHostPath({ path: local.path, type: 'Directory' })), takesGroup: true };
  throw new OperatingError('VOLUME_UNSUPPORTED', `the volume ${name} is neither a hostPath nor a local volume`);
}
