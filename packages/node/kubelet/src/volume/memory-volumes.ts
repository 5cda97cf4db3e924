/**
 * Detects when another program removes a pod's volumes from /dev/shm, as systemd does when the user's last session
 * ends.
 *
 * Missing files are written again. If a volume's directory has been removed too, running containers still have the
 * deleted directory mounted, and must be restarted to get the new one.
 */
import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { dataLink } from './atomic-files.ts';
import type { PodDirectories } from './pod-directories.ts';

export interface MemoryVolumes {
  /**
   * A wrapper of `PodDirectories` through which the pod's volumes must be created. It records that a volume's directory
   * was lost before it recreates the directory.
   */
  readonly directories: PodDirectories;
  /** Registers the path to which a projected volume's files were written, so that `areFilesMissing` checks it. */
  expectFiles(name: string, path: string): void;
  /** Returns true if the files of a volume that was registered with `expectFiles` have been removed. */
  areFilesMissing(): boolean;
  /**
   * Returns the volumes whose directories were found missing since the last call. The map goes from volume name to the
   * time of detection, in milliseconds since the epoch.
   */
  takeLosses(pod: Pod): ReadonlyMap<string, number>;
}

export function watchMemoryVolumes(directories: PodDirectories, clock: Clock): MemoryVolumes {
  let losses = new Map<string, number>();
  const written = new Map<string, string>();
  const noteLoss = (uid: string, name: string): void => {
    const link = directories.volumeOnDisk(uid, name);
    const isDangling = !existsSync(link) && lstatSync(link, { throwIfNoEntry: false }) !== undefined;
    if (isDangling) losses.set(name, clock.wallMs());
  };
  return {
    directories: {
      ...directories,
      volumeInMemory(uid, name) {
        noteLoss(uid, name);
        return directories.volumeInMemory(uid, name);
      },
    },
    expectFiles: (name, path) => void written.set(name, join(path, dataLink)),
    areFilesMissing: () => [...written.values()].some((path) => !existsSync(path)),
    takeLosses(pod) {
      for (const { name, secret, projected, emptyDir } of pod.spec.volumes ?? [])
        if (secret || projected || emptyDir?.medium === 'Memory') noteLoss(podIdentityOf(pod).uid, name);
      const taken = losses;
      losses = new Map();
      return taken;
    },
  };
}
