/** Assembles the kubelet's components for the volumes of the built-in provisioner. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { claimOfDirectory, nodes, suspendedClaimsAnnotation } from '@flotilla/api';
import { type EventDraft, nameKey } from '@flotilla/api-client';
import { type TaskGroup, type Logger, errorMessageOf } from '@flotilla/base';
import { countTreeEntries, measureTree } from '@flotilla/linux';
import type { EvictionSettings } from './eviction/thresholds.ts';
import { kubeletOptions } from './options.ts';
import type { VolumeService } from './server/volume-routes.ts';
import { diskUsage } from './stats/machine-usage.ts';
import { DiskGuard } from './eviction/disk-guard.ts';
import { openSuspensions } from './volume/suspensions.ts';
import { type LocalMounts, type LocalMountsOptions, createLocalMounts } from './volume/local-mounts.ts';
import { keepNodeVolumes } from './volume/node-volumes.ts';
import type { PodFreezer } from './volume/pod-freezer.ts';
import { surveyDisks } from './volume/volume-disks.ts';
import { createVolumeFiles, listVolumeDirectories } from './volume/volume-files.ts';

export interface LocalVolumesOptions extends Omit<LocalMountsOptions, 'root' | 'created' | 'suspensions'> {
  /** The directory that contains only this node's volumes. */
  readonly volumeDirectory?: string | undefined;
  /** The directory that contains the volumes of all nodes, in a cluster whose nodes share one machine. */
  readonly sharedVolumeDirectory?: string | undefined;
  readonly dataDirectory: string;
  readonly volumeTrashSeconds?: number;
  readonly eviction?: EvictionSettings;
  /** Records an Event about the node. */
  readonly record: (event: EventDraft) => void;
  readonly freezer: PodFreezer;
  readonly group: TaskGroup;
  readonly logger: Logger;
}

export interface LocalVolumes {
  readonly mounts: LocalMounts;
  readonly service: VolumeService;
  readonly diskGuard: DiskGuard | undefined;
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
  const podsUsing: LocalMounts['podsUsing'] = (name, signal) => mounts.podsUsing(name, signal);
  const { suspensions, diskGuard, files } = (root === undefined ? undefined : openDisk(options, root, podsUsing)) ?? {};
  const mounts: LocalMounts = createLocalMounts({
    ...options,
    root,
    suspensions,
    created: () => reportDirectories?.(),
  });
  return {
    mounts,
    diskGuard,
    service: { files, usersOf: mounts.usersOf },
    start(registered) {
      // The pods that an earlier kubelet has started are not mounted again, so their disks are marked here.
      if (root !== undefined) surveyDisks(root);
      if (directory !== undefined)
        reportDirectories = keepNodeVolumes(group, { client, nodeName, directory, registered, clock, logger });
      files?.removeLeftovers().catch((error: unknown) => {
        logger.warn('failed to remove an unfinished copy of a volume', { reason: errorMessageOf(error) });
      });
    },
  };
}

function openDisk(options: LocalVolumesOptions, root: string, podsUsing: LocalMounts['podsUsing']) {
  const { dataDirectory, group, volumeTrashSeconds = kubeletOptions['volume-trash-seconds'].default } = options;
  const shared = { ...options, root, suspensions: openSuspensions(root), trashMs: volumeTrashSeconds * 1000 };
  const diskGuard = new DiskGuard({
    ...shared,
    thresholds: options.eviction?.thresholds ?? [],
    reserveFile: join(dataDirectory, 'cleanup-reserve'),
    // A local cluster creates `root` with its first volume.
    readDisk: () => diskUsage(existsSync(root) ? root : dataDirectory),
    listDirectories: () => listVolumeDirectories(root),
    measure: async (path, resource, signal) =>
      resource === 'bytes' ? (await measureTree(path, signal)).bytes : countTreeEntries(path, signal),
    podsUsing,
    onSuspended: createSuspensionReporter(options),
  });
  const files = createVolumeFiles({
    ...shared,
    signal: group.signal,
    readSpare: () => diskGuard.readSpare(),
    findWriters: (directory, signal) => options.freezer.findWriters(() => podsUsing(directory, signal)),
  });
  return { suspensions: shared.suspensions, diskGuard, files };
}

/** Publishes the suspended claims on the Node. It does not wait for the API server, whose disk may be the full one. */
function createSuspensionReporter({ client, nodeName, group, logger }: LocalVolumesOptions) {
  let published: string | undefined = '';
  return (directories: readonly string[]): void => {
    const claims = directories.map((name) => nameKey(claimOfDirectory(name) ?? { name })).join(',');
    if (claims === published) return;
    published = claims;
    const body = { metadata: { annotations: { [suspendedClaimsAnnotation]: claims || null } } };
    client
      .resource(nodes)
      .patch({ name: nodeName }, { type: 'application/merge-patch+json', body }, { signal: group.signal })
      .catch((error: unknown) => {
        published = undefined;
        if (!group.signal.aborted) logger.warn('failed to publish suspended claims', { reason: errorMessageOf(error) });
      });
  };
}
