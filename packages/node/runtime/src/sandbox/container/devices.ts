/**
 * Determines which device nodes a container gets. The sandbox runtime has no device cgroup, so a container can open
 * exactly those device nodes that are on a mount without `nodev`.
 */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, Device, Mount } from '@flotilla/cri';
import { isRootOfMachine } from '@flotilla/linux';

/** The devices that every container has in /dev. */
export const standardDevices = ['null', 'zero', 'full', 'random', 'urandom', 'tty'];

/**
 * The entries of the host's /dev that are not passed to a container, either because the container gets its own version
 * or because containerd omits them too.
 */
const skippedNames = new Set(['console', 'fd', 'mqueue', 'ptmx', 'pts', 'shm', '.lxc', '.lxd-mounts', '.udev']);

export function isPrivileged({ linux }: ContainerConfig): boolean {
  return linux?.security_context?.privileged === true;
}

/**
 * Returns true if the container gets the host's devices and a writable /sys. This requires a privileged container and a
 * runtime that runs as real root.
 */
export function controlsMachine(config: ContainerConfig): boolean {
  return isPrivileged(config) && isRootOfMachine();
}

/** Returns the paths of all device nodes below a directory. Symlinks are not followed. */
export function listDevices(directory: string): readonly string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter(({ name }) => !skippedNames.has(name))
    .flatMap((entry) => {
      const path = join(directory, entry.name);
      if (entry.isDirectory()) return listDevices(path);
      return entry.isCharacterDevice() || entry.isBlockDevice() ? [path] : [];
    });
}

/**
 * Returns the config with a bind mount for each of the container's `devices`. The mount is read-only, which protects
 * the owner and mode of the device node but still allows writing to the device.
 * @throws OperatingError `INVALID_CONTAINER` if a path is not a device, or its permissions do not include both reading
 *   and writing
 */
export function withDeviceMounts(config: ContainerConfig): ContainerConfig {
  return { ...config, mounts: [...config.mounts, ...(config.devices ?? []).flatMap(toMounts)] };
}

function toMounts({ host_path: hostPath, container_path: containerPath, permissions }: Device): Mount[] {
  const refusal = (problem: string) => new OperatingError('INVALID_CONTAINER', `the device ${hostPath} ${problem}`);
  if (!permissions.includes('r') || !permissions.includes('w')) {
    const remedy = 'the sandbox can only allow both reading and writing, so use --runtime containerd';
    throw refusal(`has the permissions "${permissions}": ${remedy}`);
  }
  if (!existsSync(hostPath)) throw refusal('does not exist');
  const source = realpathSync(hostPath);
  const found = statSync(source);
  if (!found.isDirectory() && !found.isCharacterDevice() && !found.isBlockDevice())
    throw refusal('is not a device node');
  return (found.isDirectory() ? listDevices(source) : [source]).map((path) => ({
    host_path: path,
    container_path: join(containerPath || hostPath, relative(source, path)),
    readonly: true,
    is_device: true,
  }));
}
