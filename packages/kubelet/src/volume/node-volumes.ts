/**
 * The node's half of the built-in provisioner: it creates the directories of the PersistentVolumes on this node, and removes those
 * of released ones. A directory is removed only on the word of its PersistentVolume, never because there is none.
 */
import { chmodSync, existsSync, mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import {
  type Node,
  everyNode,
  isReclaimable,
  nodeVolumesPath,
  nodes,
  persistentVolumes,
  removedVolumesAnnotation,
  volumeDirectoryName,
  volumeNodeLabel,
} from '@flotilla/api';
import { type ApiClient, createInformer, createWorkQueue, runWorkers } from '@flotilla/api-client';
import type { Clock, Logger, TaskGroup } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';

export interface NodeVolumesOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** An absolute path. */
  readonly directory: string;
  /** Resolves when the Node exists. */
  readonly registered: Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function keepNodeVolumes(group: TaskGroup, options: NodeVolumesOptions): void {
  const { client, nodeName, directory, clock, logger } = options;
  linkDirectory(directory);
  const informer = createInformer(client, persistentVolumes, {
    labelSelector: `${volumeNodeLabel} in (${nodeName},${everyNode})`,
    clock,
    logger,
  });
  const queue = createWorkQueue({ clock });
  let reported: Node | undefined;

  const reconcile = async (_: string, signal: AbortSignal): Promise<void> => {
    const removed: string[] = [];
    for (const volume of informer.list()) {
      const name = volumeDirectoryName(volume);
      const path = name === undefined ? undefined : join(directory, name);
      if (!isReclaimable(volume)) {
        if (path !== undefined && !existsSync(path)) makeVolume(path);
      } else if (volume.spec.persistentVolumeReclaimPolicy === 'Delete') {
        if (path !== undefined) await removeTree(path);
        removed.push(volume.metadata.name);
      }
    }
    const annotations = { [removedVolumesAnnotation]: removed.sort().join(',') };
    if (reported?.metadata.annotations?.[removedVolumesAnnotation] === annotations[removedVolumesAnnotation]) return;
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
}

/** Replaces the link in one step: a pod may be mounting a volume. */
function linkDirectory(directory: string): void {
  const draft = `${nodeVolumesPath}.new`;
  for (const path of [directory, dirname(draft)]) mkdirSync(path, { recursive: true, mode: 0o700 });
  rmSync(draft, { force: true });
  symlinkSync(directory, draft);
  renameSync(draft, nodeVolumesPath);
}

function makeVolume(path: string): void {
  mkdirSync(path);
  // Containers run as users of their own.
  chmodSync(path, 0o777);
}
