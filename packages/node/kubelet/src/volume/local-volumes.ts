/** Assembles the kubelet's components for the volumes of the built-in provisioner. */
import { type TaskGroup, type Logger, errorMessageOf } from '@flotilla/base';
import { type LocalMounts, type LocalMountsOptions, createLocalMounts } from './local-mounts.ts';
import { keepNodeVolumes } from './node-volumes.ts';
import { type VolumeFiles, createVolumeFiles } from './volume-files.ts';

export interface LocalVolumesOptions extends Omit<LocalMountsOptions, 'root' | 'created'> {
  /** The directory that contains only this node's volumes. */
  readonly volumeDirectory?: string | undefined;
  /** The directory that contains the volumes of all nodes, in a cluster whose nodes share one machine. */
  readonly sharedVolumeDirectory?: string | undefined;
  readonly group: TaskGroup;
  readonly logger: Logger;
}

/** The volume operations that the kubelet's HTTPS server exposes. */
export interface VolumeService extends Pick<LocalMounts, 'usersOf'> {
  /** Reads and writes the files of the node's volumes. Undefined if the node stores no volumes. */
  readonly files: VolumeFiles | undefined;
}

export interface LocalVolumes {
  readonly mounts: LocalMounts;
  readonly service: VolumeService;
  /**
   * Starts reporting the node's volume directories, and removes the leftovers of interrupted transfers.
   * @param registered resolves when the Node exists
   */
  start(registered: Promise<void>): void;
}

export function createLocalVolumes(options: LocalVolumesOptions): LocalVolumes {
  const { client, nodeName, volumeDirectory: directory, group, clock, logger } = options;
  const root = directory ?? options.sharedVolumeDirectory;
  let reportDirectories: (() => void) | undefined;
  const mounts = createLocalMounts({ ...options, root, created: () => reportDirectories?.() });
  const files =
    root === undefined ? undefined : createVolumeFiles({ root, nodeName, signal: group.signal, clock, logger });
  return {
    mounts,
    service: { files, usersOf: mounts.usersOf },
    start(registered) {
      if (directory !== undefined)
        reportDirectories = keepNodeVolumes(group, { client, nodeName, directory, registered, clock, logger });
      files?.removeLeftovers().catch((error: unknown) => {
        logger.warn('failed to remove an unfinished copy of a volume', { reason: errorMessageOf(error) });
      });
    },
  };
}
