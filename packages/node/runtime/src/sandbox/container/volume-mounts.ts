/** Produces the setup steps that mount a container's volumes. */
import { existsSync, realpathSync } from 'node:fs';
import { join, relative } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { findContainingMount, isBelow, isRootOfMachine } from '@flotilla/linux';
import { tmpfsOptions } from '../../tmpfs-options.ts';
import type { Step } from '../init/init.ts';
import { type Users, toNodeIds } from '../init/process-steps.ts';
import { ownUsersOf } from '../pod/pod-users.ts';
import { isPrivileged, standardDevices } from './devices.ts';
import { pathsWithin } from './machine-files.ts';
import type { RootContext } from './machine-root.ts';

/** The host directories that the cluster's mount namespace hides behind its own mounts. */
const coveredDirectories = ['/run', '/proc'];

/** The devices that every container may open, as under containerd's device cgroup. */
const openDevices = [...standardDevices, 'pts'].map((name) => `/dev/${name}`);

/**
 * Returns true if mounts that the container creates in the volume propagate to the host (`Bidirectional`), as a CSI
 * driver requires.
 */
function sharesWithMachine({ propagation }: Mount): boolean {
  return propagation === 'PROPAGATION_BIDIRECTIONAL';
}

/** Returns true if mounts that the host creates below the volume's path propagate into the container. */
export function followsMachine({ propagation = 'PROPAGATION_PRIVATE' }: Mount): boolean {
  return propagation !== 'PROPAGATION_PRIVATE';
}

/**
 * Returns true if the volume must be cloned from the host's mount namespace instead of the cluster's. That is the case
 * for `Bidirectional` propagation, and for paths such as /run that the cluster's mount namespace hides.
 */
export function comesFromMachine(mount: Mount, { isMachine = false }: Pick<RootContext, 'isMachine'>): boolean {
  if (sharesWithMachine(mount)) return true;
  if (!isMachine) return false;
  const source = sourceOf(mount);
  return source === '/' || coveredDirectories.some((directory) => isBelow(source, directory));
}

export function fillVolume(mount: Mount, { pod }: RootContext): Step[] {
  if (mount.fills_from_image !== true) return [];
  return [
    ['fill_volume', sourceOf(mount), join('/', mount.container_path), ...(ownUsersOf(pod.config) ? ['idmap'] : [])],
  ];
}

/**
 * Returns the setup steps that mount one volume in a container.
 * @throws OperatingError `INVALID_CONTAINER` if the host path does not exist, or if it needs `Bidirectional`
 *   propagation but is not on a shared mount
 */
export function mountVolume(mount: Mount, context: RootContext, { hasOtherUsers }: Users): Step[] {
  // If only one uid is mapped, the container's user already owns everything.
  const owner = hasOtherUsers ? toNodeIds(context.config, mount.owner ?? { uid: 0, gid: 0 }) : undefined;
  if (mount.tmpfs)
    return [['mount_in_root', 'tmpfs', mount.container_path, 'tmpfs', tmpfsOptions(mount, owner).join()]];
  const bind = bindVolume(mount, context);
  return mount.owner && owner ? [['set_owner', owner.uid, owner.gid, sourceOf(mount)], ...bind] : bind;
}

function bindVolume(mount: Mount, context: RootContext): Step[] {
  const { host_path: hostPath, container_path: path } = mount;
  const source = sourceOf(mount);
  const special = [
    isIdmapped(source, mount, context) && 'idmap',
    mount.recursive_read_only && 'rro',
    mount.omits_submounts && 'norec',
  ];
  const options = [volumeOptions(source, mount, context), ...(mount.flags ?? []), ...special].filter(Boolean).join();
  if (sharesWithMachine(mount)) {
    // No paths are masked in a `Bidirectional` volume, because the masking mounts would propagate to the host. Only a
    // privileged container can have such a volume.
    if (findContainingMount(source)?.isShared === true) return [['mount_from_machine', source, path, options]];
    const message = `${hostPath} is not on a shared mount: run "mount --make-rshared /" on the machine before Flotilla starts`;
    throw new OperatingError('INVALID_CONTAINER', message);
  }
  const follows = followsMachine(mount);
  const masked = pathsWithin(source, context.statePaths ?? []);
  // If an unprivileged container mounts a volume that contains /dev, the standard devices in it stay usable, as under
  // containerd.
  const opened = isBelow('/dev', source) && !isPrivileged(context.config) ? openDevices.filter(existsSync) : [];
  return [
    comesFromMachine(mount, context)
      ? ['mount_from_machine', source, path, options, follows ? 'rslave' : 'rprivate']
      : ['mount_bind', source, path, options, follows ? 1 : 0],
    ...masked.map((within): Step => ['mount_new', 'tmpfs', join('/', path, within), 'tmpfs', 'ro']),
    ...opened.map((device): Step => ['mount_bind', device, join('/', path, relative(source, device)), 'ro']),
  ];
}

function sourceOf({ host_path: hostPath, is_sub_path: isSubPath = false }: Mount): string {
  // A subPath is not resolved again, because the kubelet has already resolved it. Any symlink in it now was planted by
  // a container, and makes the mount step fail.
  if (!isSubPath && !existsSync(hostPath)) {
    throw new OperatingError('INVALID_CONTAINER', `the volume at ${hostPath} does not exist`);
  }
  return isSubPath ? hostPath : realpathSync(hostPath);
}

/**
 * Returns true if the volume needs an idmapped mount, which is the case in a pod with `hostUsers: false`. Image volumes
 * are excluded because their layers are already idmapped, and devices because the file system of /dev does not support
 * idmapping.
 */
function isIdmapped(source: string, { image, is_device: isDevice }: Mount, { pod }: RootContext): boolean {
  return ownUsersOf(pod.config) !== undefined && !image && isDevice !== true && !isInDev(source);
}

function isInDev(source: string): boolean {
  return isBelow(source, '/dev') && !isBelow(source, '/dev/shm');
}

/**
 * Returns the mount options of a volume. Volumes are `nodev` unless the container is privileged, because nothing else
 * protects the host's disks. In a rootless cluster, `nodev` is also omitted for a writable mount of a path below /dev,
 * because the container has no more access to that path than the host user has.
 */
function volumeOptions(
  source: string,
  { readonly, is_device: isDevice = false }: Mount,
  { config }: RootContext,
): string {
  const isStandard = openDevices.some((device) => isBelow(source, device));
  if (isDevice || isStandard || isPrivileged(config)) return readonly ? 'ro' : '';
  if (readonly) return 'ro,nodev';
  return source !== '/dev' && isInDev(source) && !isRootOfMachine() ? '' : 'nodev';
}
