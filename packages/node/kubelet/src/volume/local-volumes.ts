/** Assembles the kubelet's parts for the volumes of the built-in provisioner. */
import { type TaskGroup, type Logger, errorMessageOf } from '@flotilla/base';
import { type LocalMounts, type LocalMountsOptions, createLocalMounts } from './local-mounts.ts';
import { keepNodeVolumes } from './node-volumes.ts';
import { type VolumeFiles, createVolumeFiles } from './volume-files.ts';

export interface LocalVolumesOptions extends Omit<LocalMountsOptions, 'root' | 'created'> {
  /** Holds the volumes of this node alone. */
  readonly volumeDirectory?: string | undefined;
  /** Holds the volumes of all nodes, where they share a machine. */
  readonly sharedVolumeDirectory?: string | undefined;
  readonly group: TaskGroup;
  readonly logger: Logger;
}

/** The operations that the kubelet's server offers. */
export interface VolumeService extends Pick<LocalMounts, 'usersOf'> {
  /** Undefined if the node keeps no volumes. */
  readonly files: VolumeFiles | undefined;
}

export interface LocalVolumes {
  readonly mounts: LocalMounts;
  readonly service: VolumeService;
  /** @param registered resolves when the Node exists */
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
