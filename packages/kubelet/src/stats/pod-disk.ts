/** Measures a pod's part of the node's disk: its containers' own files and logs, and its empty directories. */
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';
import type { StatsService } from '@flotilla/cri';
import { addUsage, type DirectoryUsage, directoryUsageOf, noUsage } from '@flotilla/linux';
import { identityOf, podLogDirectory } from '../pod/pod-identity.ts';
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
export async function podDiskOf(
  { stats, podsDirectory, logsDirectory }: PodDiskOptions,
  pod: Pod,
  running: readonly ContainerUsage[],
): Promise<PodDisk> {
  const containers = new Map<string, DirectoryUsage>();
  for (const { id, name } of running) {
    const layer = await stats.writableLayer({ container_id: id });
    containers.set(name, addUsage(layer, await directoryUsageOf(join(podLogDirectory(logsDirectory, pod), name))));
  }
  const emptyDirs = new Map<string, DirectoryUsage>();
  let total = [...containers.values()].reduce(addUsage, noUsage);
  for (const { name, emptyDir } of pod.spec.volumes ?? []) {
    const path = join(podsDirectory, identityOf(pod).uid, 'volumes', name);
    // A pod that waits for one volume lacks the later ones.
    if (!emptyDir || !existsSync(path)) continue;
    // A directory in memory is a symbolic link here.
    const use = await directoryUsageOf(realpathSync(path));
    emptyDirs.set(name, use);
    if (emptyDir.medium !== 'Memory') total = addUsage(total, use);
  }
  return { containers, emptyDirs, total };
}
