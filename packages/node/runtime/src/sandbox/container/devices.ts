/** The devices of a container. The sandbox has no device cgroup: a container can open exactly the nodes on its mounts without `nodev`. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerConfig } from '@flotilla/cri';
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
