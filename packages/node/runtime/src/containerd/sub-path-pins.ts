/**
 * Protects `subPath` mounts against symlink attacks. containerd resolves a mount's source path only when the container
 * starts. Before that, another container of the pod could replace the `subPath` with a symlink and so redirect the
 * mount to host files (CVE-2017-1002101). The `subPath` is therefore opened, verified, and bind-mounted at a *pin*: a
 * path that no container can change. containerd is given the pin, which is needed only until the container has started.
 * An image volume is mounted at a pin too.
 */
import { randomUUID } from 'node:crypto';
import { constants } from 'node:fs';
import { lstat, mkdir, open, readdir, readlink, rmdir, unlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Logger, OperatingError, errorMessageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { Mount } from '@flotilla/cri';
import { toolEnvironment } from '@flotilla/linux';
import { mountImageVolume, releaseSnapshots, snapshotLabels } from './image-volumes.ts';

export interface SubPathPins {
  /**
   * Bind-mounts each `subPath` at a safe path (its pin), and calls `create` with mounts that refer to those paths.
   * Errors from `create` are rethrown.
   * @param create creates the container with these further labels, and returns its ID
   * @throws OperatingError `INVALID_CONTAINER` if a `subPath` cannot be pinned
   */
  createWith(
    mounts: readonly Mount[],
    create: (pinned: readonly Mount[], labels: Readonly<Record<string, string>>) => Promise<string>,
  ): Promise<string>;
  /** Removes the temporary `subPath` bind mounts of a container that has started or will never start. */
  release(containerId: string): Promise<void>;
}

/** The value of Linux's `O_PATH` flag, which can open any file, including sockets and devices, without side effects. */
const pathOnly = 0o10000000;

/**
 * Prepares the directory for `subPath` bind mounts (pins), and removes any pins that a killed kubelet left there.
 * @param directory a directory whose mounts are visible to containerd
 */
export async function openSubPathPins(
  directory: string,
  { endpoint, logger }: { readonly endpoint: string; readonly logger: Logger },
): Promise<SubPathPins> {
  // A failed unmount is only logged, because a leftover bind mount is harmless and the next kubelet process tries
  // again.
  const unpinAll = async (pins: readonly string[]): Promise<void> => {
    for (const path of pins) {
      await unpin(path).catch((error: unknown) =>
        logger.warn('failed to unmount a subPath', { path, reason: errorMessageOf(error) }),
      );
    }
  };
  await mkdir(directory, { recursive: true, mode: 0o700 });
  await unpinAll((await readdir(directory)).map((name) => join(directory, name)));
  const pinsOf = new Map<string, readonly string[]>();
  return {
    async createWith(mounts, create) {
      const pins: string[] = [];
      const imageRoots: string[] = [];
      const pinImage = async (mount: Pick<Mount, 'image' | 'image_sub_path'>): Promise<string> => {
        const root = join(directory, randomUUID());
        await mkdir(root);
        for (const list of [pins, imageRoots]) list.push(root);
        return await mountImageVolume(endpoint, mount, root);
      };
      try {
        const pinned: Mount[] = [];
        for (const { is_sub_path: isSubPath = false, image, image_sub_path, ...mount } of mounts) {
          if (image) {
            pinned.push({
              ...mount,
              host_path: await pinImage({ image, image_sub_path: image_sub_path ?? '' }),
              readonly: true,
            });
            continue;
          }
          const path = isSubPath ? join(directory, randomUUID()) : mount.host_path;
          if (isSubPath) await pin(mount, path, pins);
          pinned.push({ ...mount, host_path: path });
        }
        const id = await create(pinned, snapshotLabels(imageRoots));
        if (pins.length > 0) pinsOf.set(id, pins);
        return id;
      } catch (error) {
        await unpinAll(pins);
        throw error;
      } finally {
        await releaseSnapshots(endpoint, imageRoots);
      }
    },
    async release(containerId) {
      const pins = pinsOf.get(containerId) ?? [];
      pinsOf.delete(containerId);
      await unpinAll(pins);
    },
  };
}

/**
 * Verifies that a `subPath` has not been replaced by a symlink, and bind-mounts it at `path`.
 * @param made `path` is appended to this list as soon as it exists, so that the caller can clean up after a failure
 */
async function pin({ host_path: source, container_path: target }: Mount, path: string, made: string[]): Promise<void> {
  try {
    // A symlink and a failed open produce the same message. Different messages would reveal whether the symlink's
    // target exists on the host.
    const replaced = "it was replaced by a symlink, or can't be opened";
    const file = await open(source, pathOnly | constants.O_NOFOLLOW).catch((cause: unknown) => {
      throw new Error(replaced, { cause });
    });
    try {
      const [opened, found] = [`/proc/${process.pid}/fd/${file.fd}`, await file.stat()];
      if (found.isSymbolicLink() || (await readlink(opened)) !== source) throw new Error(replaced);
      await (found.isDirectory() ? mkdir(path) : writeFile(path, ''));
      made.push(path);
      await run('mount', ['--no-canonicalize', '--bind', opened, path]);
    } finally {
      await file.close();
    }
  } catch (error) {
    const message = `failed to prepare the subPath of the mount at "${target}": ${errorMessageOf(error)}`;
    throw new OperatingError('INVALID_CONTAINER', message, { cause: error });
  }
}

async function unpin(path: string): Promise<void> {
  // The mount is made private first, because unmounting the submounts of a shared mount would propagate to the volume.
  // Failures are ignored, because the path may never have been mounted.
  await run('sh', ['-c', 'mount --make-rprivate "$0" && umount --lazy "$0"; true', path]);
  // The removal is deliberately not recursive, so that it cannot delete the files of a volume that is still mounted
  // here.
  await ((await lstat(path)).isDirectory() ? rmdir(path) : unlink(path));
}

async function run(file: string, args: readonly string[]): Promise<void> {
  const { code, stderr } = await runProgram([file, ...args], { env: toolEnvironment() });
  if (code !== 0) throw new Error(`${file} exited with code ${code}: ${stderr.trim()}`);
}
