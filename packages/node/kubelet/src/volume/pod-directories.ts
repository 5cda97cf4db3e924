/**
 * The files of a node's pods lie in one directory on disk and one in memory, each with a folder for each pod's uid.
 * Volumes are open to every user of a container, so these two directories keep the other users of the machine out.
 */
import { chmodSync, existsSync, lstatSync, mkdirSync, readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isRootOfMachine, openMemoryDirectory, removeTree, unmountBelow } from '@flotilla/linux';
import { nfsMountsName, unmountNfs } from './nfs.ts';

export interface PodDirectories {
  /** The path of a volume on disk. */
  volumeOnDisk(uid: string, name: string): string;
  /**
   * The path of a volume in memory, to which its path on disk then links. Undefined on a machine without /dev/shm.
   */
  volumeInMemory(uid: string, name: string): string | undefined;
  /** The pods that have files in either place. */
  uids(): readonly string[];
  remove(uid: string): Promise<void>;
  /** Gives the memory back, when no pod runs any more. */
  freeMemory(): Promise<void>;
}

export interface PodDirectoriesOptions {
  readonly onDisk: string;
  /** Containers of other users reach their volumes by the machine's paths: every user may then pass, but not list. */
  readonly isPassable: boolean;
}

/** With Bidirectional propagation, a container may have mounted somebody's data inside an emptyDir. Only root's pods can. */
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
      // The running containers of an older kubelet have mounted this directory.
      if (found?.isDirectory() === true) return link;
      const path = join(memory.path(), uid, name);
      if (found && readlinkSync(link) === path) return path;
      mkdirSync(dirname(link), { recursive: true });
      // A link from before the machine's last boot points to nothing.
      rmSync(link, { force: true });
      symlinkSync(path, link);
      return path;
    },
    uids: () => [...new Set([...(memory?.entries().keys() ?? []), ...(existsSync(onDisk) ? readdirSync(onDisk) : [])])],
    async remove(uid) {
      const inMemory = memory?.entries().get(uid);
      if (inMemory !== undefined) await removePodFiles(inMemory);
      await unmountNfs(volumeOnDisk(uid, nfsMountsName));
      await removePodFiles(join(onDisk, uid));
    },
    async freeMemory() {
      for (const path of memory?.entries().values() ?? []) await removePodFiles(path);
      memory?.removeIfEmpty();
    },
  };
}
