/**
 * Describes a pod's volumes for a rootless runtime: which are the host user's own files, and which belong to the
 * cluster. The runtime uses that to decide on keep-id mode, in which the host user's uid and gid are the same inside a
 * container.
 */
import { existsSync, realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Container, type Pod, keepIdAnnotation } from '@flotilla/api';
import type { UserFiles } from '@flotilla/cri';
import { allContainers } from '../pod/pod-spec.ts';
import type { VolumePaths } from './pod-volumes.ts';
import { volumeHooks } from '../docker/hooks.ts';

function asksToKeepIds({ metadata }: Pod): boolean {
  return metadata.annotations?.[keepIdAnnotation] === 'true';
}

/**
 * Returns true if the pod's network namespace should belong to the user namespace of its keep-id containers (those in
 * which the host user keeps the same uid). That makes their NET_RAW and NET_ADMIN capabilities effective. A container
 * outside that user namespace could get both by switching to the uid that owns it. So this is allowed only for a pod that
 * already uses something that Pod Security denies to tenants: a hostPath, or one of those capabilities. And unless the pod
 * asks for keep-id, it is not allowed if a container could regain what it has dropped.
 */
export function mayKeepIds(pod: Pod, uid: number): boolean {
  const mayNameUser = ({ env = [], envFrom = [] }: Container): boolean =>
    envFrom.length > 0 ||
    env.some(
      ({ value, valueFrom }) => value === String(uid) || (valueFrom?.configMapKeyRef ?? valueFrom?.secretKeyRef),
    );
  const hasHostPath = pod.spec.volumes?.some(({ hostPath }) => hostPath !== undefined) === true;
  if (asksToKeepIds(pod)) return hasHostPath || allContainers(pod).some(asksForNetworkRights);
  return hasHostPath && allContainers(pod).some(mayNameUser) && !allContainers(pod).some(couldRegainNetworkRights);
}

function couldRegainNetworkRights({ securityContext }: Container): boolean {
  const { add = [], drop = [] } = securityContext?.capabilities ?? {};
  const has = (list: readonly string[], names: string) =>
    list.some((name) => new RegExp(`^(CAP_)?(${names})$`, 'i').test(name));
  const maySwitchUser = has(add, 'SETUID') || !has(drop, 'ALL|SETUID');
  return has(drop, 'ALL|NET_ADMIN|NET_RAW') && maySwitchUser;
}

function asksForNetworkRights({ securityContext }: Container): boolean {
  const added = securityContext?.capabilities?.add ?? [];
  return securityContext?.privileged === true || added.some((name) => /^(CAP_)?(ALL|NET_ADMIN|NET_RAW)$/i.test(name));
}

interface VolumePlaces {
  readonly volumes: VolumePaths;
  /**
   * The directory that contains the volumes of the built-in provisioner. A claim with a path anywhere else is treated
   * as the user's own directory, like a hostPath.
   */
  readonly provisionedDirectory: string | undefined;
}

export function describeUserFiles(pod: Pod, container: Container, places: VolumePlaces): UserFiles {
  const { volumes, provisionedDirectory: root } = places;
  const roots = root !== undefined && existsSync(root) ? [root, realpathSync(root)] : [];
  const mounted = new Set(container.volumeMounts?.map(({ name }) => name));
  const [hostPaths, own]: [Set<string>, Set<string>] = [new Set(), new Set()];
  const protectedClaims = volumeHooks.protectedClaims(pod);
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
