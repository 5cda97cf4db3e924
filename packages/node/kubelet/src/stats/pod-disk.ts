/**
 * Measures a pod's part of the node's disk: its containers' own files, logs and termination logs, its volumes on disk,
 * and the files that its processes have deleted but still hold.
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
import type { ContainerUsage } from './usage.ts';

export interface PodDisk {
  /** The files and logs of each container, by the container's name. */
  readonly containers: ReadonlyMap<string, DirectoryUsage>;
  /** The use of each `emptyDir` volume, in memory or on disk, by the volume's name. */
  readonly emptyDirs: ReadonlyMap<string, DirectoryUsage>;
  /** All that is on the disk. */
  readonly total: DirectoryUsage;
}

export interface PodDiskOptions {
  readonly stats: StatsService;
  readonly podsDirectory: string;
  readonly logsDirectory: string;
}

/** @param running the pod's containers */
export async function measurePodDisk(
  { stats, podsDirectory, logsDirectory }: PodDiskOptions,
  pod: Pod,
  running: readonly ContainerUsage[],
): Promise<PodDisk> {
  const { uid } = podIdentityOf(pod);
  const logsPath = podLogDirectory(logsDirectory, pod);
  // The path is a link if the pod's logs have stayed where an earlier release kept them.
  const logs = existsSync(logsPath) ? realpathSync(logsPath) : logsPath;
  const containers = new Map<string, DirectoryUsage>();
  const unlinked = new Map<string, UnlinkedFile>();
  // The pod's directory has only links to the volumes in memory.
  const mounts = [csiMountsName, nfsMountsName].map((name) => join(podsDirectory, uid, 'volumes', name));
  const own = await measureDirectoryUsage(join(podsDirectory, uid), ...mounts);
  let total = addUsage(own, await measureDirectoryUsage(logs));
  for (const { id, name } of running) {
    const held = await findUnlinkedFiles(stats.processesOf({ container_id: id }));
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
    // A pod that waits for one volume lacks the later ones.
    if (!emptyDir || !existsSync(path)) continue;
    const isOnDisk = emptyDir.medium !== 'Memory';
    const inVolume = [...unlinked.values()].filter((file) =>
      isFrom(file, isOnDisk ? `${uid}/volumes/${name}` : `${uid}/${name}`),
    );
    emptyDirs.set(name, addUsage(await measureDirectoryUsage(realpathSync(path)), unlinkedUsage(inVolume)));
    if (isOnDisk) total = addUsage(total, unlinkedUsage(inVolume));
  }
  return { containers, emptyDirs, total };
}

async function usageOf(directories: readonly string[]): Promise<DirectoryUsage> {
  return (await Promise.all(directories.map((path) => measureDirectoryUsage(path)))).reduce(addUsage, noUsage);
}

/** True if the file lay in a directory of the node whose path ends with `directory`: it is mounted, or used as it is. */
function isFrom({ mount, path }: UnlinkedFile, directory: string): boolean {
  return [mount?.root ?? '', path].some((place) => `${place}/`.includes(`/${directory}/`));
}

/** True for a file of the container's root file system. A process in a chroot hides its mounts, so all its files count. */
function isOnRoot({ mount, path, isInMemory }: UnlinkedFile, podsDirectory: string): boolean {
  if (!mount) return !isInMemory;
  if (mount.type !== 'overlay' || mount.point !== '/') return false;
  // A plain process has the node's root, and its volumes may lie there.
  return !path.startsWith(podsDirectory) || mount.id !== findContainingMount('/')?.id;
}

function unlinkedUsage(files: readonly UnlinkedFile[]): DirectoryUsage {
  return files.map(({ bytes }) => ({ bytes, inodes: 1 })).reduce(addUsage, noUsage);
}
