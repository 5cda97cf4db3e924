/**
 * Notices when another program removes a pod's volumes from /dev/shm, as systemd does at the user's last logout.
 *
 * Missing files are written again. If a volume's directory is gone too, the running containers have mounted one that no longer exists, and
 * only a restart gives them the new one.
 */
import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { dataLink } from './atomic-files.ts';
import type { PodDirectories } from './pod-directories.ts';

export interface MemoryVolumes {
  /** The pod's volumes must be created through these, which note a loss before they repair it. */
  readonly directories: PodDirectories;
  /** Declares that the files of a projected volume were written to this path. */
  expectFiles(name: string, path: string): void;
  /** True if such files have been removed since. */
  areFilesMissing(): boolean;
  /** Volume name → when its directory was found missing, in milliseconds since the epoch. Has the losses since the last call. */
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
