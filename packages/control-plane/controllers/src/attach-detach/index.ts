/**
 * Attach and detach: a CSI volume has a VolumeAttachment for each node on which a pod needs it. The driver's own
 * attacher does the work and reports in the attachment's status; then the node's status lists the volume, and the
 * kubelet may mount it.
 *
 * A key is one volume on all nodes, so one reconcile makes sure that a volume for one node is never attached to two.
 * Only nodes whose kubelet asks for it get attachments.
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

/** After a write, the key is reconciled again after this time, even if no event arrives. */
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
    /** Uid of an attachment → the monotonic time at which this term first saw that no pod needs it. */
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
