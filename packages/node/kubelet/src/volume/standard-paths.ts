/**
 * Shows the volumes of pods where Kubernetes has them: at `pods/UID/volumes/kubernetes.io~KIND/NAME` in the directory that
 * drivers call the kubelet directory. Some CSI drivers reach a helper pod through its emptyDir there.
 *
 * The volumes are bind-mounted, because they may be on another disk or in memory, and running pods have them mounted
 * already. Only a node on which a pod mounts that directory makes these mounts.
 */
import { existsSync, mkdirSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod, Volume } from '@flotilla/api';
import {
  type Logger,
  OperatingError,
  createKeyedLock,
  errorMessageOf,
  memoizedWeakly,
  removeIfEmpty,
} from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { NodeRuntime } from '@flotilla/cri';
import { isBelow, removeMountPoints, toolEnvironment, unmountBelow } from '@flotilla/linux';
import { podIdentityOf, podsDirectoryIn } from '../pod/pod-identity.ts';
import { listHostPaths } from './node-directories.ts';
import type { PodDirectories } from './pod-directories.ts';

const kindDirectories = {
  configMap: 'kubernetes.io~configmap',
  downwardAPI: 'kubernetes.io~downward-api',
  emptyDir: 'kubernetes.io~empty-dir',
  projected: 'kubernetes.io~projected',
  secret: 'kubernetes.io~secret',
} as const satisfies Partial<Record<keyof Volume, string>>;

/** The names of the directories in a pod's `volumes` that contain these mounts. */
export const standardPathNames: readonly string[] = Object.values(kindDirectories);

export interface StandardPaths {
  /** A wrapper of `PodDirectories` that removes a pod's mounts before its files. */
  readonly directories: PodDirectories;
  /** Mounts the volumes of all pods if this pod looks for them. Call it before the pod's own volumes are set up. */
  expectReader(pod: Pod): Promise<void>;
  /** Mounts the volumes that a pod has so far, if any pod looks for them. Idempotent. A failure is only logged. */
  show(pod: Pod): Promise<void>;
}

interface StandardPathsOptions {
  readonly directories: PodDirectories;
  readonly driversDirectory: string;
  /** False on a node that may not mount, and so runs no drivers. */
  readonly canMount: boolean;
  readonly nodeRuntime: Pick<NodeRuntime, 'missesMount'>;
  listPods(): readonly Pod[];
  readonly logger: Logger;
}

export function createStandardPaths(options: StandardPathsOptions): StandardPaths {
  const { directories, driversDirectory, canMount, nodeRuntime, listPods, logger } = options;
  const root = podsDirectoryIn(driversDirectory);
  const withLock = createKeyedLock();
  const isReader = memoizedWeakly(
    (pod: Pod) => canMount && listHostPaths(pod).some((path) => path === driversDirectory || isBelow(path, root)),
  );

  let doMountsPropagate = true;

  const mountVolume = async (uid: string, paths: Record<'source' | 'target', string>): Promise<void> => {
    if (!doMountsPropagate || !(await bind(paths)) || nodeRuntime.missesMount?.(realpathSync(paths.target)) !== true)
      return;
    // Containers would see empty directories, and could take them for the volumes.
    doMountsPropagate = false;
    await unmountVolumes(join(root, uid));
    throw new OperatingError('MOUNT_FAILED', 'run "mount --make-rshared /" on the machine before Flotilla starts');
  };

  const mountVolumes = async (pod: Pod): Promise<void> => {
    const { uid } = podIdentityOf(pod);
    await withLock(uid, async () => {
      for (const volume of pod.spec.volumes ?? []) {
        const [, kind] = Object.entries(kindDirectories).find(([field]) => Reflect.get(volume, field)) ?? [];
        const source = directories.volumeOnDisk(uid, volume.name);
        if (kind && existsSync(source))
          await mountVolume(uid, { source, target: join(root, uid, 'volumes', kind, volume.name) });
      }
    }).catch((error: unknown) => {
      logger.warn("failed to show a pod's volumes to drivers", {
        ...podIdentityOf(pod),
        reason: errorMessageOf(error),
      });
    });
  };

  return {
    directories: {
      ...directories,
      remove: (uid) =>
        withLock(uid, async () => {
          if (canMount) await unmountVolumes(join(root, uid));
          await directories.remove(uid);
        }),
      async freeMemory() {
        for (const uid of canMount ? directories.uids() : [])
          await withLock(uid, () => unmountVolumes(join(root, uid)));
        await directories.freeMemory();
      },
    },
    async expectReader(pod) {
      if (!isReader(pod)) return;
      mkdirSync(root, { recursive: true, mode: 0o750 });
      for (const other of listPods()) await mountVolumes(other);
    },
    show: async (pod) => (canMount && listPods().some(isReader) ? mountVolumes(pod) : undefined),
  };
}

/** Returns false if the source was mounted there already. */
async function bind({ source, target }: Record<'source' | 'target', string>): Promise<boolean> {
  const [wanted, found] = [statSync(source), statSync(target, { throwIfNoEntry: false })];
  if (found?.dev === wanted.dev && found.ino === wanted.ino) return false;
  // A volume in memory may have been created again since it was mounted.
  if (found) await unmountBelow(target);
  // Volumes are open to every user, so these directories must keep out the other users of the machine.
  mkdirSync(target, { recursive: true, mode: 0o750 });
  const { code, stderr } = await runProgram(['mount', '--bind', source, target], { env: toolEnvironment() });
  if (code !== 0) throw new OperatingError('MOUNT_FAILED', stderr.trim());
  return true;
}

async function unmountVolumes(podDirectory: string): Promise<void> {
  const volumes = join(podDirectory, 'volumes');
  const kinds = standardPathNames.map((name) => join(volumes, name)).filter((path) => existsSync(path));
  for (const directory of kinds) await removeMountPoints(directory);
  if (kinds.length > 0) for (const directory of [volumes, podDirectory]) removeIfEmpty(directory);
}

/** Removes the mounts that a stopped kubelet has made for its pods. Those of other kubelets stay. */
export async function removeStandardPaths(places: Record<'dataDirectory' | 'driversDirectory', string>): Promise<void> {
  const own = podsDirectoryIn(places.dataDirectory);
  for (const uid of existsSync(own) ? readdirSync(own) : [])
    await unmountVolumes(join(podsDirectoryIn(places.driversDirectory), uid));
}
