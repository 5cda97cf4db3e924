/**
 * The attach/detach controller. It keeps one VolumeAttachment for each CSI volume and each node on which a pod needs
 * that volume. The CSI driver's attacher performs the attach and reports the result in the VolumeAttachment's status.
 * The controller then lists the volume in the node's status, which allows the kubelet to mount it.
 *
 * A work queue key is one volume across all nodes, so a single reconcile can ensure that a single-node volume is never
 * attached to two nodes. Volumes are attached only to nodes whose kubelet has opted in to controller-managed
 * attachment.
 */
import {
  type Pod,
  type VolumeAttachment,
  csiDrivers,
  isTerminating,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  volumeAttachments,
} from '@flotilla/api';
import type { Index } from '../caches/caches.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { byNode } from '../pod/indexes.ts';
import { byClaim } from '../volume-protection/claims-of-pod.ts';
import { createAttacher, isAttached } from './attach.ts';
import { createAttachmentWriter } from './attachment-writer.ts';
import { detachVolume } from './detach.ts';
import { isManaged, writeListing } from './node-volumes.ts';
import {
  findVolumeAttachments,
  nodesByVolume,
  sourcesByVolume,
  findVolumeUses,
  volumesOfAttachment,
  volumesOfSource,
} from './volume.ts';

/**
 * Milliseconds after which a volume is reconciled again if the cache does not yet show the controller's own write, even
 * if no event arrives.
 */
const recheckMs = 1000;

const attachmentsByNode: Index<VolumeAttachment> = { name: 'node', valuesOf: ({ spec }) => [spec.nodeName] };

export const attachDetachController: ControllerDefinition = {
  name: 'persistentvolume-attach-detach-controller',
  eventSource: 'attachdetach-controller',
  serviceAccount: 'attachdetach-controller',
  workers: 5,
  reads: [pods, nodes, persistentVolumeClaims, persistentVolumes, volumeAttachments, csiDrivers],
  register(context) {
    const { caches, client, clock, enqueueOn } = context;
    const writer = createAttachmentWriter(context);
    const attach = createAttacher(context, writer);
    /**
     * For each VolumeAttachment UID, the monotonic time at which the controller first saw, in its current leader term,
     * that no pod needs the attachment.
     */
    const unneededSinceMs = new Map<string, number>();
    enqueueConcerned(context);
    enqueueOn(volumeAttachments, (attachment, change) => {
      if (change === 'deleted') unneededSinceMs.delete(attachment.metadata.uid ?? '');
      return volumesOfAttachment(caches, attachment);
    });

    return async (volume, signal) => {
      if (!(await writer.settle(volume, signal))) return { requeueAfterMs: recheckMs };
      const uses = findVolumeUses(caches, volume);
      const attachments = findVolumeAttachments(caches, volume);
      for (const node of caches.of(nodes).find(nodesByVolume, volume).filter(isManaged)) {
        const attachment = attachments.find(({ spec }) => spec.nodeName === node.metadata.name);
        if (!isAttached(attachment)) await writeListing(client, { node, volume, isAttached: false }, signal);
      }
      const waitsMs: number[] = [];
      for (const attachment of attachments) {
        const uid = attachment.metadata.uid ?? '';
        if (isTerminating(attachment) || uses.some(({ nodeName }) => nodeName === attachment.spec.nodeName)) {
          unneededSinceMs.delete(uid);
          continue;
        }
        const sinceMs = unneededSinceMs.get(uid) ?? clock.monotonicMs();
        unneededSinceMs.set(uid, sinceMs);
        waitsMs.push(
          await detachVolume(context, { volume, attachment, unneededMs: clock.monotonicMs() - sinceMs }, signal),
        );
      }
      await attach({ volume, uses, attachments }, signal);
      const requeueAfterMs = Math.min(...waitsMs.filter((waitMs) => waitMs > 0));
      return requeueAfterMs === Infinity ? undefined : { requeueAfterMs };
    };
  },
};

function enqueueConcerned({ caches, enqueueOn }: ControllerContext): void {
  const volumesOfPod = (pod: Pod): readonly string[] =>
    byClaim
      .valuesOf(pod)
      .flatMap((key) => volumesOfSource(caches, caches.of(persistentVolumeClaims).get(key)?.spec.volumeName));
  enqueueOn(pods, volumesOfPod);
  enqueueOn(persistentVolumeClaims, ({ spec }) => volumesOfSource(caches, spec.volumeName));
  enqueueOn(persistentVolumes, sourcesByVolume.valuesOf);
  enqueueOn(csiDrivers, ({ metadata }) =>
    caches
      .of(persistentVolumes)
      .list()
      .filter(({ spec }) => spec.csi?.driver === metadata.name)
      .flatMap(sourcesByVolume.valuesOf),
  );
  enqueueOn(nodes, (node) => {
    const { name } = node.metadata;
    const attached = caches
      .of(volumeAttachments)
      .find(attachmentsByNode, name)
      .flatMap((attachment) => volumesOfAttachment(caches, attachment));
    if (!isManaged(node)) return attached;
    return [...attached, ...nodesByVolume.valuesOf(node), ...caches.of(pods).find(byNode, name).flatMap(volumesOfPod)];
  });
}
