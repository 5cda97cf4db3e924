/**
 * Implements the node's part of the built-in provisioner. It reports in Node annotations which volume directories it
 * has created for pods, so that the provisioner can record their creation. It reports missing directories in the same
 * way. It also moves the directories of released PersistentVolumes to the trash. A directory goes there only if its
 * PersistentVolume calls for that, never just because no PersistentVolume refers to it.
 */
import { existsSync, lstatSync, mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import {
  type Node,
  type PersistentVolume,
  createdVolumesAnnotation,
  directoryOnNode,
  encodeTrashRecord,
  everyNode,
  isReclaimable,
  missingVolumesAnnotation,
  nodeVolumesPath,
  nodes,
  persistentVolumes,
  removedVolumesAnnotation,
  volumeNodeLabel,
} from '@flotilla/api';
import { type ApiClient, createInformer, createWorkQueue, runWorkers } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, errorMessageOf } from '@flotilla/base';
import { moveToTrash } from '@flotilla/linux';
import { surveyDisks } from './volume-disks.ts';

export interface NodeVolumesOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The absolute path of the directory that contains the node's volumes. */
  readonly directory: string;
  /** Resolves when the Node exists. */
  readonly registered: Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * The interval at which the volume directories are checked again, because a disk may be mounted or lost at any time.
 */
const recheckMs = 30_000;

/**
 * Starts the loop that reports and removes the node's volume directories.
 * @returns a function that triggers a sync, which should be called after a directory has been created
 */
export function keepNodeVolumes(group: TaskGroup, options: NodeVolumesOptions, link = nodeVolumesPath): () => void {
  const { client, nodeName, directory, clock, logger } = options;
  linkDirectory({ link, directory });
  const informer = createInformer(client, persistentVolumes, {
    labelSelector: `${volumeNodeLabel} in (${nodeName},${everyNode})`,
    clock,
    logger,
  });
  const queue = createWorkQueue({ clock });
  let reported: Node | undefined;

  const reconcile = async (_: string, signal: AbortSignal): Promise<void> => {
    const created: string[] = [];
    const missing: string[] = [];
    const removed: string[] = [];
    const lackingDisk = surveyDisks(directory);
    for (const volume of informer.list()) {
      const own = directoryOnNode(volume, nodeName);
      if (!isReclaimable(volume)) {
        const exists = own !== undefined && existsSync(join(directory, own.name)) && !lackingDisk.has(own.name);
        if (own?.wasCreated === false && exists) created.push(own.name);
        if (own?.wasCreated === true && !exists) missing.push(own.name);
      } else if (volume.spec.persistentVolumeReclaimPolicy === 'Delete') {
        if (!own || (await tryDiscard(options, volume, join(directory, own.name)))) removed.push(volume.metadata.name);
      }
    }
    if (informer.list().length > 0) queue.addAfter('volumes', recheckMs);
    const annotations = {
      [missingVolumesAnnotation]: missing.sort().join(','),
      [createdVolumesAnnotation]: created.sort().join(','),
      [removedVolumesAnnotation]: removed.sort().join(','),
    };
    if (Object.entries(annotations).every(([key, value]) => reported?.metadata.annotations?.[key] === value)) return;
    const patch = { type: 'application/merge-patch+json', body: { metadata: { annotations } } } as const;
    reported = await client.resource(nodes).patch({ name: nodeName }, patch, { signal });
  };

  const enqueue = (): void => queue.add('volumes');
  informer.onChange({ added: enqueue, updated: enqueue, deleted: enqueue });
  informer.start(group);
  group.run('node volumes', async (signal) => {
    await options.registered;
    await informer.waitForSync(signal);
    enqueue();
    await runWorkers(queue, { workers: 1, reconcile, signal, logger }).finally(() => queue.close());
  });
  return enqueue;
}

/** Moves a volume's directory to the trash. It returns false on failure, which must not block the other volumes. */
async function tryDiscard(
  { clock, logger }: NodeVolumesOptions,
  volume: PersistentVolume,
  path: string,
): Promise<boolean> {
  try {
    await moveToTrash(path, encodeTrashRecord(volume, 'deleted'), clock.wallMs());
    return true;
  } catch (error) {
    logger.warn('failed to remove a released volume; trying again later', { path, reason: errorMessageOf(error) });
    return false;
  }
}

/**
 * Points the symlink `link` at the node's volume directory. It is replaced atomically, because a pod may be
 * mounting a volume at the same time.
 */
function linkDirectory({ link, directory }: Record<'link' | 'directory', string>): void {
  const draft = `${link}.new`;
  // Use `lstat`, because the directory may be a dangling symlink to a disk that is not mounted. The node must still
  // start, and report its volumes as missing.
  for (const path of [directory, dirname(draft)])
    if (!lstatSync(path, { throwIfNoEntry: false })) mkdirSync(path, { recursive: true, mode: 0o700 });
  rmSync(draft, { force: true });
  symlinkSync(directory, draft);
  renameSync(draft, link);
}
