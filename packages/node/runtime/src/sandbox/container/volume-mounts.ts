/** The steps that mount a container's volumes. */
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { findContainingMount, isBelow } from '@flotilla/linux';
import type { Step } from '../init/init.ts';
import { isPrivileged, standardDevices } from './devices.ts';
import { pathsWithin } from './machine-files.ts';
import type { RootContext } from './machine-root.ts';

/** The cluster namespaces cover these directories of the machine with their own. */
const coveredDirectories = ['/run', '/proc'];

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

export function fillVolume(mount: Mount): Step[] {
  return mount.fills_from_image === true ? [['fill_volume', sourceOf(mount), join('/', mount.container_path)]] : [];
}

/** @throws OperatingError `INVALID_CONTAINER` */
export function mountVolume(mount: Mount, context: RootContext): Step[] {
  const { host_path: hostPath, container_path: path } = mount;
  const source = sourceOf(mount);
  const options = volumeOptions(source, mount, context);
  if (sharesWithMachine(mount)) {
    // A mask in this volume would propagate to the machine. Only a privileged container can have such a volume.
    if (findContainingMount(source)?.isShared === true) return [['mount_from_machine', source, path, options]];
    const message = `${hostPath} is not on a shared mount: run "mount --make-rshared /" on the machine before Flotilla starts`;
    throw new OperatingError('INVALID_CONTAINER', message);
  }
  const follows = followsMachine(mount);
  const masked = pathsWithin(source, context.statePaths ?? []);
  // As under containerd, a container that may not open the machine's devices can still open the standard ones.
  const opened = source === '/dev' && !isPrivileged(context.config) ? standardDevices : [];
  return [
    comesFromMachine(mount, context)
      ? ['mount_from_machine', source, path, options, follows ? 'rslave' : 'rprivate']
      : ['mount_bind', source, path, options, follows ? 1 : 0],
    ...masked.map((within): Step => ['mount_new', 'tmpfs', join('/', path, within), 'tmpfs', 'ro']),
    ...opened.map((name): Step => ['mount_bind', join(source, name), join('/', path, name), 'ro']),
  ];
}

function sourceOf({ host_path: hostPath, is_sub_path: isSubPath = false }: Mount): string {
  // The kubelet has resolved a subPath. If it has a symlink now, a container put it there, and the step fails.
  if (!isSubPath && !existsSync(hostPath)) {
    throw new OperatingError('INVALID_CONTAINER', `the volume at ${hostPath} does not exist`);
  }
  return isSubPath ? hostPath : realpathSync(hostPath);
}

/** A container's root may create device nodes but must not open them unless it is privileged: nothing else protects the host's disks. */
function volumeOptions(
  source: string,
  { readonly, is_device: isDevice = false }: Mount,
  { config }: RootContext,
): string {
  if (isDevice || isPrivileged(config)) return readonly ? 'ro' : '';
  if (readonly) return 'ro,nodev';
  return source.startsWith('/dev/') && !source.startsWith('/dev/shm/') ? '' : 'nodev';
}
