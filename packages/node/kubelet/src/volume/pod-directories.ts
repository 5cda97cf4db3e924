/**
 * Manages the two directories that contain the files of a node's pods, one on disk and one in memory. Each has a
 * subdirectory per pod UID. Volumes must be accessible to any user in a container, so it is the permissions of these
 * two directories that keep other users of the machine out.
 */
import { chmodSync, existsSync, lstatSync, mkdirSync, readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isRootOfMachine, openMemoryDirectory, removeMountPoints, removeTree, unmountBelow } from '@flotilla/linux';
import { nfsMountsName } from './nfs.ts';

export interface PodDirectories {
  /** Returns the path of a pod's volume on disk. */
  volumeOnDisk(uid: string, name: string): string;
  /**
   * Returns the path of a pod's volume in memory, and makes the volume's path on disk a symlink to it. Returns
   * undefined on a machine without /dev/shm.
   */
  volumeInMemory(uid: string, name: string): string | undefined;
  /** Returns the UIDs of the pods that have files on disk or in memory. */
  uids(): readonly string[];
  remove(uid: string): Promise<void>;
  /** Removes all memory-backed volumes. Call it only when no pod is running. */
  freeMemory(): Promise<void>;
}

export interface PodDirectoriesOptions {
  readonly onDisk: string;
  /**
   * If true, all users may traverse the pod directories, but not list them. That is needed if containers run as other
   * users and access their volumes through host paths.
   */
  readonly isPassable: boolean;
}

/**
 * Removes a pod's directory. As root, it first unmounts everything below it, because a container with Bidirectional
 * propagation may have mounted other data inside an emptyDir. That is impossible without root.
 */
async function removePodFiles(directory: string): Promise<void> {
  if (isRootOfMachine()) await unmountBelow(directory);
  await removeTree(directory);
}

export function openPodDirectories({ onDisk, isPassable }: PodDirectoriesOptions): PodDirectories {
  const mode = isPassable ? 0o711 : 0o700;
  mkdirSync(onDisk, { recursive: true });
  chmodSync(onDisk, mode);
  const memory = openMemoryDirectory(onDisk, mode);
  const volumeOnDisk = (uid: string, name: string): string => join(onDisk, uid, 'volumes', name);
  return {
    volumeOnDisk,
    volumeInMemory(uid, name) {
      if (!memory) return undefined;
      const link = volumeOnDisk(uid, name);
      const found = lstatSync(link, { throwIfNoEntry: false });
      // If the path is a directory instead of a symlink, the volume was created while there was no /dev/shm. Keep
      // using it, because running containers have it mounted.
      if (found?.isDirectory() === true) return link;
      const path = join(memory.path(), uid, name);
      if (found && readlinkSync(link) === path) return path;
      mkdirSync(dirname(link), { recursive: true });
      // Replace any existing symlink. If it is from before the machine's last boot, its target no longer exists.
      rmSync(link, { force: true });
      symlinkSync(path, link);
      return path;
    },
    uids: () => [...new Set([...(memory?.entries().keys() ?? []), ...(existsSync(onDisk) ? readdirSync(onDisk) : [])])],
    async remove(uid) {
      const inMemory = memory?.entries().get(uid);
      if (inMemory !== undefined) await removePodFiles(inMemory);
      await removeMountPoints(volumeOnDisk(uid, nfsMountsName));
      await removePodFiles(join(onDisk, uid));
    },
    async freeMemory() {
      for (const path of memory?.entries().values() ?? []) await removePodFiles(path);
      memory?.removeIfEmpty();
    },
  };
}
