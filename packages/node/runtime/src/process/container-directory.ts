/**
 * A container's `root` directory, where its process starts and finds its volumes. There is no mount namespace, so a
 * mount at `/app` is the symlink `root/app`, and a working directory below it is resolved from there.
 */
import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import { isBelow } from '@flotilla/linux';

/**
 * Creates `root` with a symlink for each mount. Idempotent.
 * @throws OperatingError `INVALID_CONTAINER`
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
 * The directory the process starts in, made when missing: `root`, a path below it, or an absolute one.
 * @throws OperatingError `INVALID_CONTAINER` when it cannot be made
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
