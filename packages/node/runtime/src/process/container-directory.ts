/**
 * Prepares a container's `root` directory in the process runtime, where the process starts and finds its volumes. There
 * is no mount namespace, so a mount at `/app` becomes the symlink `root/app`, and a working directory below `/app` is
 * resolved through that symlink.
 */
import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import { isBelow } from '@flotilla/linux';

/**
 * Creates the `root` directory with a symlink for each mount. It is safe to call more than once.
 * @throws OperatingError `INVALID_CONTAINER` if a volume does not exist or a mount path is outside `root`
 */
export function prepareRoot(root: string, mounts: readonly Mount[]): void {
  mkdirSync(root, { recursive: true });
  for (const { container_path: containerPath, host_path: hostPath } of mounts) {
    const link = insideRoot(root, containerPath);
    if (existsSync(link)) continue;
    if (!existsSync(hostPath))
      throw new OperatingError('INVALID_CONTAINER', `the volume at ${hostPath} does not exist`);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(hostPath, link);
  }
}

/**
 * Returns the container's working directory, and creates it if it is missing. It is `root`, a path below `root`, or an
 * absolute path on the host.
 * @throws OperatingError `INVALID_CONTAINER` if the directory cannot be created
 */
export function prepareWorkingDirectory(root: string, config: ContainerConfig): string {
  const directory = resolveWorkingDirectory(root, config);
  try {
    mkdirSync(directory, { recursive: true });
    return directory;
  } catch (error) {
    const reason = errorCodeOf(error) ?? errorMessageOf(error);
    throw new OperatingError('INVALID_CONTAINER', `the working directory ${directory} cannot be created: ${reason}`, {
      cause: error,
    });
  }
}

export function resolveWorkingDirectory(root: string, { working_dir: workingDir, mounts }: ContainerConfig): string {
  if (!isAbsolute(workingDir)) return resolve(root, workingDir);
  const mounted = mounts.some((mount) => isBelow(workingDir, mount.container_path));
  return mounted ? join(root, workingDir) : workingDir;
}

function insideRoot(root: string, containerPath: string): string {
  const path = join(root, containerPath);
  if (path === root || !isBelow(path, root)) {
    throw new OperatingError('INVALID_CONTAINER', `the mount path "${containerPath}" lies outside the container`);
  }
  return path;
}
