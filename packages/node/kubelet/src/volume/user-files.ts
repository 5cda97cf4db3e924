/** Tells the runtime of an ordinary user which of a pod's volumes are the user's own files, and which are the cluster's. */
import { existsSync, realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Container, type Pod, dockerAnnotations } from '@flotilla/api';
import type { UserFiles } from '@flotilla/cri';
import { allContainers } from '../pod/pod-spec.ts';
import type { VolumePaths } from './pod-volumes.ts';

function asksToKeepIds({ metadata }: Pod): boolean {
  return metadata.annotations?.[dockerAnnotations.keepId] === 'true';
}

/**
 * True if the pod's network should belong to the user namespace of the containers that keep the user's ids, so that their NET_RAW and
 * NET_ADMIN count. The kernel then gives both to every root container outside that namespace, because its uid has created the namespace. So
 * this needs something that Pod Security denies a tenant: a hostPath, or one of those capabilities.
 */
export function mayKeepIds(pod: Pod, uid: number): boolean {
  const mayNameUser = ({ env = [], envFrom = [] }: Container): boolean =>
    envFrom.length > 0 ||
    env.some(
      ({ value, valueFrom }) => value === String(uid) || (valueFrom?.configMapKeyRef ?? valueFrom?.secretKeyRef),
    );
  const hasHostPath = pod.spec.volumes?.some(({ hostPath }) => hostPath !== undefined) === true;
  if (asksToKeepIds(pod)) return hasHostPath || allContainers(pod).some(asksForNetworkRights);
  return hasHostPath && allContainers(pod).some(mayNameUser);
}

function asksForNetworkRights({ securityContext }: Container): boolean {
  const added = securityContext?.capabilities?.add ?? [];
  return securityContext?.privileged === true || added.some((name) => /^(CAP_)?(ALL|NET_ADMIN|NET_RAW)$/i.test(name));
}

interface VolumePlaces {
  readonly volumes: VolumePaths;
  /** Holds the volumes of the built-in provisioner. A claim anywhere else is a directory of the user's. */
  readonly provisionedDirectory: string | undefined;
}

export function describeUserFiles(pod: Pod, container: Container, places: VolumePlaces): UserFiles {
  const { volumes, provisionedDirectory: root } = places;
  const roots = root !== undefined && existsSync(root) ? [root, realpathSync(root)] : [];
  const mounted = new Set(container.volumeMounts?.map(({ name }) => name));
  const [hostPaths, own]: [Set<string>, Set<string>] = [new Set(), new Set()];
  const protectedClaims = pod.metadata.annotations?.[dockerAnnotations.protectedClaims]?.split(',') ?? [];
  const protectedVolumes: string[] = [];
  for (const { name, hostPath, emptyDir, persistentVolumeClaim, ephemeral } of pod.spec.volumes ?? []) {
    const path = volumes.get(name);
    const isClaim = (persistentVolumeClaim ?? ephemeral) !== undefined;
    if (path === undefined) continue;
    if (emptyDir || (isClaim && roots.includes(dirname(path)))) {
      if (mounted.has(name)) own.add(path);
      if (persistentVolumeClaim && protectedClaims.includes(persistentVolumeClaim.claimName))
        protectedVolumes.push(path);
    } else if (hostPath || isClaim) hostPaths.add(path);
  }
  const fsGroup = pod.spec.securityContext?.fsGroup;
  return {
    host_paths: [...hostPaths],
    volumes: [...own],
    protected_volumes: protectedVolumes,
    is_requested: asksToKeepIds(pod),
    fs_group: fsGroup,
  };
}
