/**
 * Looks after a volume while it is in use. The provisioner records the directories that kubelets have created, ends the holds of
 * commands that have died, and has the pods rescheduled that a move has left on the wrong node.
 */
import {
  type Node,
  type PersistentVolume,
  controllerOf,
  createdVolumesAnnotation,
  directoriesAnnotation,
  everyNode,
  holdAnnotation,
  holdTimeoutMs,
  isFinished,
  isReclaimable,
  movedFromAnnotation,
  nodeOfVolume,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  readHold,
  recordedDirectories,
  removedVolumesAnnotation,
  sharedVolumeLabel,
  volumeDirectoryName,
  withAnnotations,
} from '@flotilla/api';
import { type Reconcile, nameKey, unlessNotFound } from '@flotilla/api-client';
import type { Index } from '../caches/caches.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { byClaim } from '../volume-protection/claims-of-pod.ts';

/** A pod whose template names the old node comes back there. This keeps it from being replaced without a pause. */
const reschedulingIntervalMs = 10_000;

const createdOn = ({ metadata }: Node): readonly string[] =>
  (metadata.annotations?.[createdVolumesAnnotation] ?? '').split(',').filter((name) => name !== '');

const byCreatedDirectory: Index<Node> = { name: 'created directory', valuesOf: createdOn };

/** @returns the reconcile function for the name of a volume */
export function registerUpkeep(context: ControllerContext, queueKey: (volumeName: string) => string): Reconcile {
  const { caches, client, clock, enqueueOn, queue, recorder } = context;
  // A directory's name begins with that of its volume, and no object's name has an underscore.
  enqueueOn(nodes, (node) => createdOn(node).map((directory) => queueKey(directory.split('_')[0] ?? '')));
  enqueueOn(pods, (pod) =>
    byClaim.valuesOf(pod).flatMap((key) => {
      const volume = caches
        .of(persistentVolumes)
        .get(caches.of(persistentVolumeClaims).get(key)?.spec.volumeName ?? '');
      return volume && wasMoved(volume) ? [queueKey(volume.metadata.name)] : [];
    }),
  );
  /** Volume name → its hold, and when this controller first saw the hold like that. */
  const holds = new Map<string, { readonly text: string; readonly sinceMs: number }>();
  const rescheduledAtMs = new Map<string, number>();

  const isHoldAbandoned = ({ metadata: { name, annotations } }: PersistentVolume): boolean => {
    const text = annotations?.[holdAnnotation];
    if (text === undefined) {
      holds.delete(name);
      return false;
    }
    const known = holds.get(name);
    const seen = known?.text === text ? known : { text, sinceMs: clock.monotonicMs() };
    holds.set(name, seen);
    const leftMs = seen.sinceMs + holdTimeoutMs - clock.monotonicMs();
    if (leftMs > 0) queue.addAfter(queueKey(name), leftMs);
    return leftMs <= 0;
  };

  const rescheduleStrayPods = async (volume: PersistentVolume, signal: AbortSignal): Promise<void> => {
    const { name } = volume.metadata;
    const strays = strayPods(context, volume);
    if (strays.length === 0) return;
    const waitMs = (rescheduledAtMs.get(name) ?? -Infinity) + reschedulingIntervalMs - clock.monotonicMs();
    if (waitMs > 0) return queue.addAfter(queueKey(name), waitMs);
    // The cache of pods may know of a later move than the cache of volumes.
    const current = await client.resource(persistentVolumes).get({ name }, { signal });
    if (nodeOfVolume(current) !== nodeOfVolume(volume)) return;
    rescheduledAtMs.set(name, clock.monotonicMs());
    for (const pod of strays) {
      const message = `The pod is replaced, because its volume ${name} has moved to node ${nodeOfVolume(volume)}`;
      recorder.record(pod, { type: 'Normal', reason: 'VolumeMoved', message });
      const preconditions = { uid: pod.metadata.uid ?? '' };
      await unlessNotFound(client.resource(pods).delete(pod.metadata, { preconditions }, { signal }));
    }
  };

  return async (name, signal) => {
    const volume = caches.of(persistentVolumes).get(name);
    // The volume by which a Compose project shares another's directory has no record, but it can be held.
    const isLink = volume?.metadata.labels?.[sharedVolumeLabel] !== undefined;
    if (!volume || (volumeDirectoryName(volume) === undefined && !isLink) || isReclaimable(volume)) {
      for (const memory of [holds, rescheduledAtMs]) memory.delete(name);
      return;
    }
    const record = isLink ? undefined : newRecord(context, volume);
    const isAbandoned = isHoldAbandoned(volume);
    if (record === undefined && !isAbandoned) return rescheduleStrayPods(volume, signal);
    const changes = {
      ...(record && { [directoriesAnnotation]: JSON.stringify(Object.fromEntries(record)) }),
      ...(isAbandoned && { [holdAnnotation]: undefined }),
    };
    await client.resource(persistentVolumes).update(withAnnotations(volume, changes), { signal });
    if (!isAbandoned) return;
    const message = `The hold for ${readHold(volume)?.purpose} was not renewed, so pods may use the volume again`;
    recorder.record(volume, { type: 'Warning', reason: 'HoldExpired', message });
  };
}

function wasMoved({ metadata }: PersistentVolume): boolean {
  return metadata.annotations?.[movedFromAnnotation] !== undefined;
}

/** The volume's directories, if the record must change. A node's word counts only for a volume that reaches it. */
function newRecord({ caches }: ControllerContext, volume: PersistentVolume): ReadonlyMap<string, string> | undefined {
  const [home, directory = '', recorded] = [
    nodeOfVolume(volume),
    volumeDirectoryName(volume),
    recordedDirectories(volume),
  ];
  const entries = (list: readonly Node[]) => list.map(({ metadata }) => [metadata.name, directory] as const);
  if (!recorded) {
    if (home !== everyNode) return undefined;
    // Earlier versions created such a volume on every node. Only the nodes that join from now on start empty.
    const keepers = caches
      .of(nodes)
      .list()
      .filter(({ metadata }) => metadata.annotations?.[removedVolumesAnnotation] !== undefined);
    return new Map(entries(keepers));
  }
  const creators = caches
    .of(nodes)
    .find(byCreatedDirectory, directory)
    .filter(({ metadata: { name } }) => (home === everyNode || home === name) && !recorded.has(name));
  return creators.length === 0 ? undefined : new Map([...recorded, ...entries(creators)]);
}

/** The pods that are bound to a node which their volume has left, and that a controller will replace. */
function strayPods({ caches }: ControllerContext, volume: PersistentVolume) {
  const { namespace, name = '', uid } = volume.spec.claimRef ?? {};
  const key = nameKey({ namespace, name });
  if (!wasMoved(volume) || caches.of(persistentVolumeClaims).get(key)?.metadata.uid !== uid) return [];
  return caches
    .of(pods)
    .find(byClaim, key)
    .filter(({ spec: { nodeName = '' } }) => nodeName !== '' && nodeName !== nodeOfVolume(volume))
    .filter(
      (pod) => !isFinished(pod) && pod.metadata.deletionTimestamp === undefined && controllerOf(pod) !== undefined,
    );
}
