/** Converts a container's `volumeMounts` to CRI mounts, and creates their mount points. */
import { existsSync, realpathSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { Container, Pod, VolumeMount } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Mount, MountPropagation } from '@flotilla/cri';
import { isBelow } from '@flotilla/linux';
import { expandVariables } from '../pod/pod-spec.ts';
import { execBudget } from '../pod/size-budget.ts';
import type { VolumePaths } from './pod-volumes.ts';
import { toProjectedSource } from './projection.ts';
import { insideVolume, prepareSubPath, withResolved } from './sub-path.ts';
import { volumeHooks } from '../docker/hooks.ts';

const propagations: Readonly<Record<string, MountPropagation>> = {
  HostToContainer: 'PROPAGATION_HOST_TO_CONTAINER',
  Bidirectional: 'PROPAGATION_BIDIRECTIONAL',
};

export interface MountSources {
  readonly pod: Pod;
  readonly volumes: VolumePaths;
  /** Maps the name of each image volume to the ID of its image. */
  readonly volumeImages: ReadonlyMap<string, string>;
  readonly variables: ReadonlyMap<string, string>;
  /** True if the runtime can make the mounts below a volume read-only. Default: false. */
  readonly hasRecursiveReadOnly?: boolean;
}

/**
 * Returns the CRI mounts of a container, sorted so that a mount comes before any mounts nested inside it.
 * @throws OperatingError `CONTAINER_CONFIG` if a mount refers to an unknown volume, or to a subPath outside its volume
 */
export function buildContainerMounts(
  container: Container,
  { pod, volumes, volumeImages, variables, hasRecursiveReadOnly }: MountSources,
): Mount[] {
  const spend = execBudget('subPaths');
  const mounts = (container.volumeMounts ?? []).map((mount): Mount => {
    const { name, mountPath, subPath, subPathExpr, readOnly = false, mountPropagation = 'None' } = mount;
    const within = subPath || (subPathExpr ? expandVariables(subPathExpr, variables, spend) : '');
    const image = volumeImages.get(name);
    if (image !== undefined) {
      return {
        container_path: mountPath,
        host_path: '',
        readonly: true,
        image: { image },
        image_sub_path: insideVolume(within),
      };
    }
    const directory = volumes.get(name);
    if (directory === undefined) throw new OperatingError('CONTAINER_CONFIG', `cannot find volume "${name}"`);
    const source =
      within === '' ? { host_path: directory } : { host_path: prepareSubPath(directory, within), is_sub_path: true };
    const propagation = propagations[mountPropagation];
    const readonly = readOnly || isReadOnly(pod, name);
    return {
      container_path: mountPath,
      ...source,
      readonly,
      ...(hasRecursiveReadOnly && wantsRecursiveReadOnly(pod, mount) && { recursive_read_only: true }),
      ...(propagation && { propagation }),
      ...(volumeHooks.isFilledFromImage(pod, name) && { fills_from_image: true }),
    };
  });
  return mounts.sort((a, b) => depthOf(a) - depthOf(b));
}

/**
 * Returns true if a volume is always read-only, regardless of the mount's `readOnly`. That applies to ConfigMap,
 * Secret, downward API and projected volumes, and to claims and CSI volumes that are marked read-only.
 */
function isReadOnly({ spec }: Pod, name: string): boolean {
  const volume = spec.volumes?.find((one) => one.name === name);
  if (!volume) return false;
  return toProjectedSource(volume) !== undefined || (volume.persistentVolumeClaim ?? volume.csi)?.readOnly === true;
}

function wantsRecursiveReadOnly(pod: Pod, { readOnly, recursiveReadOnly: mode }: VolumeMount): boolean {
  return readOnly === true && (mode === undefined ? volumeHooks.protectsSubmounts(pod) : mode !== 'Disabled');
}

function depthOf({ container_path: path }: Mount): number {
  return path.split('/').filter((part) => part !== '').length;
}

/**
 * Creates the mount points that are inside the kubelet's projected volumes, because a runtime cannot create one in a
 * read-only mount. For example, with a ConfigMap at `/etc/app` and a Secret at `/etc/app/keys`, the ConfigMap's
 * directory gets an empty directory `keys`.
 * @throws OperatingError `CONTAINER_CONFIG` if a mount point would be outside its volume
 */
export function prepareMountPoints(mounts: readonly Mount[], { pod, volumes }: MountSources): void {
  const own = (pod.spec.volumes ?? []).filter(toProjectedSource).map(({ name }) => volumes.get(name));
  const placeOf = (mount: Mount): string => join('/', mount.container_path);
  for (const [index, mount] of mounts.entries()) {
    const outer = mounts.slice(0, index).findLast((other) => isBelow(placeOf(mount), placeOf(other)));
    if (!outer || !own.includes(outer.host_path)) continue;
    const within = relative(placeOf(outer), placeOf(mount));
    const isDirectory = mount.image !== undefined || hasDirectorySource(mount, volumes);
    prepareSubPath(outer.host_path, isDirectory ? within : dirname(within));
    withResolved(outer.host_path, within, ({ path, pinned }) => pinned ?? writeFileSync(path, '', { flag: 'wx' }));
  }
}

/**
 * Returns true if a mount's source is a directory or does not exist. A subPath is resolved again safely, because a
 * container may have put a symlink into it since it was first resolved.
 */
function hasDirectorySource({ host_path: source, is_sub_path: isSubPath }: Mount, volumes: VolumePaths): boolean {
  const roots = isSubPath === true ? [...volumes.values()].filter(existsSync).map((path) => realpathSync(path)) : [];
  const volume = roots.find((root) => isBelow(source, root)) ?? source;
  return withResolved(
    volume,
    relative(volume, source),
    ({ pinned }) => pinned === undefined || statSync(pinned).isDirectory(),
  );
}
