/** The devices of a container. The sandbox has no device cgroup: a container can open exactly the nodes on its mounts without `nodev`. */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig, Device, Mount } from '@flotilla/cri';
import { isRootOfMachine } from '@flotilla/linux';

/** Every container has these in its /dev. */
export const standardDevices = ['null', 'zero', 'full', 'random', 'urandom', 'tty'];

/** The entries of /dev that a container has its own of, and those that containerd leaves out too. */
const skippedNames = new Set(['console', 'fd', 'mqueue', 'ptmx', 'pts', 'shm', '.lxc', '.lxd-mounts', '.udev']);

export function isPrivileged({ linux }: ContainerConfig): boolean {
  return linux?.security_context?.privileged === true;
}

/** True if the container gets the machine's devices and a writable /sys. Only the machine's root can give them. */
export function controlsMachine(config: ContainerConfig): boolean {
  return isPrivileged(config) && isRootOfMachine();
}

/** The paths of the device nodes below a directory. Symlinks are not followed. */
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
 * Adds a mount for each of the container's `devices`. It is read-only, which protects the node's owner and mode but not the device.
 * @throws OperatingError `INVALID_CONTAINER`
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
