/** Attaches a volume to the nodes whose pods need it, and reports the progress in Events on those pods. */
import { type Node, type VolumeAttachment, isTerminating, nodes, volumeAttachments } from '@flotilla/api';
import { createBoundedMap } from '@flotilla/base';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import type { AttachmentWriter } from './attachment-writer.ts';
import { isListed, isManaged, writeListing } from './node-volumes.ts';
import { type Use, attachmentFor } from './volume.ts';

const maxRemembered = 4096;

interface Needed {
  readonly volume: string;
  readonly uses: readonly Use[];
  readonly attachments: readonly VolumeAttachment[];
}

export function isAttached(attachment: VolumeAttachment | undefined): boolean {
  return attachment?.status?.attached === true && !isTerminating(attachment);
}

function allowsManyNodes({ source }: Use): boolean {
  return source.spec.accessModes?.some((mode) => mode === 'ReadWriteMany' || mode === 'ReadOnlyMany') === true;
}

export function createAttacher(
  context: ControllerContext,
  writer: AttachmentWriter,
): (needed: Needed, signal: AbortSignal) => Promise<void> {
  const { caches, client, recorder } = context;
  /**
   * The message of the last Event, keyed by pod UID and PersistentVolume name. It prevents the same Event from being
   * recorded twice in a row.
   */
  const told = createBoundedMap<string, string>(maxRemembered);
  const tell = ({ pod, source }: Use, event: Parameters<typeof recorder.record>[1]): void => {
    const key = `${pod.metadata.uid} ${source.metadata.name}`;
    if (told.get(key) !== event.message) recorder.record(pod, event);
    told.set(key, event.message);
  };
  const warn = (use: Use, message: string): void =>
    tell(use, { type: 'Warning', reason: 'FailedAttachVolume', message });

  const list = async (
    { volume, uses }: Needed,
    { node, attachment }: { readonly node: Node; readonly attachment: VolumeAttachment },
    signal: AbortSignal,
  ): Promise<void> => {
    // The VolumeAttachment is read from the API server because the cache may not show yet that this controller has
    // deleted it. Otherwise a kubelet could mount a volume that is being detached.
    if (!isAttached(await readLive(client.resource(volumeAttachments), attachment.metadata, signal))) return;
    await writeListing(client, { node, volume, isAttached: true }, signal);
    for (const use of uses.filter(({ nodeName }) => nodeName === node.metadata.name)) {
      const message = `AttachVolume.Attach succeeded for volume "${use.source.metadata.name}"`;
      tell(use, { type: 'Normal', reason: 'SuccessfulAttachVolume', message });
    }
  };

  return async (needed, signal) => {
    const { volume, uses, attachments } = needed;
    /**
     * The names of the nodes that have a VolumeAttachment for the volume, including attachments that are still being
     * created or removed.
     */
    const holders = new Set(attachments.map(({ spec }) => spec.nodeName));
    const listed = new Set<string>();
    for (const use of uses) {
      const { nodeName, source } = use;
      const node = caches.of(nodes).get(nodeName);
      if (!node || !isManaged(node) || listed.has(nodeName)) continue;
      const attachment = attachments.find(({ spec }) => spec.nodeName === nodeName);
      const failure = attachment?.status?.attachError?.message;
      if (attachment && isAttached(attachment)) {
        listed.add(nodeName);
        if (!isListed(node, volume)) await list(needed, { node, attachment }, signal);
      } else if (holders.has(nodeName)) {
        if (failure) warn(use, `AttachVolume.Attach failed for volume "${source.metadata.name}" : ${failure}`);
      } else if (holders.size > 0 && !allowsManyNodes(use)) {
        warn(
          use,
          multiAttachText(
            use,
            uses.filter((other) => holders.has(other.nodeName)),
          ),
        );
      } else {
        await writer.create(volume, attachmentFor(volume, use), signal);
        holders.add(nodeName);
      }
    }
  };
}

/**
 * Builds the Multi-Attach error message, which names the pods that already use the volume. Pods in other namespaces are
 * only counted, because the reader of the Event may not be allowed to see them.
 */
function multiAttachText({ pod, source }: Use, rivals: readonly Use[]): string {
  const start = `Multi-Attach error for volume "${source.metadata.name}" Volume is already`;
  if (rivals.length === 0) return `${start} exclusively attached to one node and can't be attached to another`;
  const names = rivals.flatMap(({ pod: { metadata } }) =>
    metadata.namespace === pod.metadata.namespace ? [metadata.name] : [],
  );
  const parts = [
    ...(names.length > 0 ? [`pod(s) ${names.join(', ')}`] : []),
    ...(names.length < rivals.length ? [`${rivals.length - names.length} pod(s) in different namespaces`] : []),
  ];
  return `${start} used by ${parts.join(' and ')}`;
}
