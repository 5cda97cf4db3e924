/** The steps that mount a container's volumes. */
import { existsSync, realpathSync } from 'node:fs';
import { join, relative } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { findContainingMount, isBelow, isRootOfMachine } from '@flotilla/linux';
import type { Step } from '../init/init.ts';
import { ownUsersOf } from '../pod/pod-users.ts';
import { isPrivileged, standardDevices } from './devices.ts';
import { pathsWithin } from './machine-files.ts';
import type { RootContext } from './machine-root.ts';

/** The cluster namespaces cover these directories of the machine with their own. */
const coveredDirectories = ['/run', '/proc'];

/** The devices that containerd's device cgroup lets every container open. */
const openDevices = [...standardDevices, 'pts'].map((name) => `/dev/${name}`);

/** True if the container's mounts in the volume propagate to the host, as those of a CSI driver must. */
function sharesWithMachine({ propagation }: Mount): boolean {
  return propagation === 'PROPAGATION_BIDIRECTIONAL';
}

/** True if host mounts propagate into the volume. */
export function followsMachine({ propagation = 'PROPAGATION_PRIVATE' }: Mount): boolean {
  return propagation !== 'PROPAGATION_PRIVATE';
}

/** True if the volume is cloned from the machine's mount namespace, because the cluster's has something else at its path. */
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

/** @throws OperatingError `INVALID_CONTAINER` */
export function mountVolume(mount: Mount, context: RootContext): Step[] {
  const { host_path: hostPath, container_path: path } = mount;
  const source = sourceOf(mount);
  const idmap = isIdmapped(source, mount, context) ? ['idmap'] : [];
  const options = [volumeOptions(source, mount, context), ...(mount.flags ?? []), ...idmap].filter(Boolean).join();
  if (sharesWithMachine(mount)) {
    // A mask in this volume would propagate to the machine. Only a privileged container can have such a volume.
    if (findContainingMount(source)?.isShared === true) return [['mount_from_machine', source, path, options]];
    const message = `${hostPath} is not on a shared mount: run "mount --make-rshared /" on the machine before Flotilla starts`;
    throw new OperatingError('INVALID_CONTAINER', message);
  }
  const follows = followsMachine(mount);
  const masked = pathsWithin(source, context.statePaths ?? []);
  // As under containerd, a container that may not open the machine's devices can still open the standard ones.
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
  // The kubelet has resolved a subPath. If it has a symlink now, a container put it there, and the step fails.
  if (!isSubPath && !existsSync(hostPath)) {
    throw new OperatingError('INVALID_CONTAINER', `the volume at ${hostPath} does not exist`);
  }
  return isSubPath ? hostPath : realpathSync(hostPath);
}

/** An image volume is an overlay of layers that are idmapped already, and the file system of /dev does not support it. */
function isIdmapped(source: string, { image, is_device: isDevice }: Mount, { pod }: RootContext): boolean {
  return ownUsersOf(pod.config) !== undefined && !image && isDevice !== true && !isInDev(source);
}

function isInDev(source: string): boolean {
  return isBelow(source, '/dev') && !isBelow(source, '/dev/shm');
}

/**
 * Only a privileged container may open the device nodes in a volume: nothing else protects the host's disks. An ordinary user's container
 * may also open a path in /dev that its pod names, because it has no more rights there than the user.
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
