/**
 * Measures a pod's usage of the node's disk. That includes its containers' writable layers, logs and termination logs,
 * its disk-backed volumes, and the files that its processes have deleted but still hold open.
 */
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';
import type { StatsService } from '@flotilla/cri';
import {
  addUsage,
  type DirectoryUsage,
  measureDirectoryUsage,
  findContainingMount,
  noUsage,
  type UnlinkedFile,
  findUnlinkedFiles,
} from '@flotilla/linux';
import { podIdentityOf, podLogDirectory } from '../pod/pod-identity.ts';
import { terminationLogDirectory } from '../pod/termination-message.ts';
import { csiMountsName } from '../volume/csi-volumes.ts';
import { nfsMountsName } from '../volume/nfs.ts';
import { standardPathNames } from '../volume/standard-paths.ts';
import type { ContainerUsage } from './usage.ts';

export interface PodDisk {
  /** The disk usage of each container's writable layer and logs, keyed by container name. */
  readonly containers: ReadonlyMap<string, DirectoryUsage>;
  /** The usage of each `emptyDir` volume, whether in memory or on disk, keyed by volume name. */
  readonly emptyDirs: ReadonlyMap<string, DirectoryUsage>;
  /** The pod's total usage of the disk. Memory-backed volumes are not included. */
  readonly total: DirectoryUsage;
  /** The deleted files that the pod holds open on any disk, including those in its claims. */
  readonly heldOpen: DirectoryUsage;
}

export interface PodDiskOptions {
  readonly stats: StatsService;
  readonly podsDirectory: string;
  readonly logsDirectory: string;
  /** Default: the files are found in /proc. */
  readonly findUnlinked?: typeof findUnlinkedFiles;
}

/**
 * Measures the disk usage of a pod, of each of its containers and of each `emptyDir` volume.
 * @param running the pod's running containers
 */
export async function measurePodDisk(
  { stats, podsDirectory, logsDirectory, findUnlinked = findUnlinkedFiles }: PodDiskOptions,
  pod: Pod,
  running: readonly ContainerUsage[],
): Promise<PodDisk> {
  const { uid } = podIdentityOf(pod);
  const logs = podLogDirectory(logsDirectory, pod);
  const containers = new Map<string, DirectoryUsage>();
  const unlinked = new Map<string, UnlinkedFile>();
  // Exclude the directories of mounts. Memory-backed volumes need no exclusion, because the pod's directory contains only
  // symlinks to them.
  const mounts = [csiMountsName, nfsMountsName, ...standardPathNames].map((name) =>
    join(podsDirectory, uid, 'volumes', name),
  );
  const own = await measureDirectoryUsage(join(podsDirectory, uid), ...mounts);
  let total = addUsage(own, await measureDirectoryUsage(logs));
  for (const { id, name } of running) {
    const held = await findUnlinked(stats.processesOf({ container_id: id }));
    for (const file of held) unlinked.set(file.id, file);
    const inLayer = held.filter((file) => isFrom(file, id) || isOnRoot(file, podsDirectory));
    const layer = addUsage(await stats.writableLayer({ container_id: id }), unlinkedUsage(inLayer));
    containers.set(
      name,
      addUsage(layer, await usageOf([join(logs, name), terminationLogDirectory(podsDirectory, pod, name)])),
    );
    total = addUsage(total, layer);
  }
  const emptyDirs = new Map<string, DirectoryUsage>();
  for (const { name, emptyDir } of pod.spec.volumes ?? []) {
    const path = join(podsDirectory, uid, 'volumes', name);
    // The volume may not exist yet, because volumes are set up in order and the pod may be waiting for an earlier one.
    if (!emptyDir || !existsSync(path)) continue;
    const isOnDisk = emptyDir.medium !== 'Memory';
    const inVolume = [...unlinked.values()].filter((file) =>
      isFrom(file, isOnDisk ? `${uid}/volumes/${name}` : `${uid}/${name}`),
    );
    emptyDirs.set(name, addUsage(await measureDirectoryUsage(realpathSync(path)), unlinkedUsage(inVolume)));
    if (isOnDisk) total = addUsage(total, unlinkedUsage(inVolume));
  }
  return {
    containers,
    emptyDirs,
    total,
    heldOpen: unlinkedUsage([...unlinked.values()].filter(({ isInMemory }) => !isInMemory)),
  };
}

async function usageOf(directories: readonly string[]): Promise<DirectoryUsage> {
  return (await Promise.all(directories.map((path) => measureDirectoryUsage(path)))).reduce(addUsage, noUsage);
}

/**
 * Returns true if a deleted file was inside a host directory whose path ends with `directory`, whether the container
 * accessed that directory through a mount or directly.
 */
function isFrom({ mount, path }: UnlinkedFile, directory: string): boolean {
  return [mount?.root ?? '', path].some((place) => `${place}/`.includes(`/${directory}/`));
}

/**
 * Returns true if a deleted file was on the container's root filesystem. The file's mount is unknown if its process is
 * in a chroot. In that case, every file that is not in memory counts as being on the root filesystem.
 */
function isOnRoot({ mount, path, isInMemory }: UnlinkedFile, podsDirectory: string): boolean {
  if (!mount) return !isInMemory;
  if (mount.type !== 'overlay' || mount.point !== '/') return false;
  // Exclude files in the pod's volumes: a container that runs as a plain host process uses the node's root filesystem,
  // which may be an overlay that also contains those volumes.
  return !path.startsWith(podsDirectory) || mount.id !== findContainingMount('/')?.id;
}

function unlinkedUsage(files: readonly UnlinkedFile[]): DirectoryUsage {
  return files.map(({ bytes }) => ({ bytes, inodes: 1 })).reduce(addUsage, noUsage);
}
