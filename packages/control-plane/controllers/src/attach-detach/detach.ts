/**
 * Detaches a volume from a node on which no pod needs it. A volume that is still mounted stays attached unless its node
 * is considered lost.
 */
import { type Node, type VolumeAttachment, isReady, nodes, volumeAttachments } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { hasOutOfServiceTaint } from '../node-lifecycle/taints.ts';
import { isManaged, writeListing } from './node-volumes.ts';

/**
 * How long to wait, in milliseconds, for a node that is not ready to unmount a volume before the volume is detached
 * anyway.
 */
const unmountMaxMs = 360_000;

interface Unneeded {
  readonly volume: string;
  readonly attachment: VolumeAttachment;
  /**
   * Milliseconds since the controller first saw, in its current leader term, that no pod on the node needs the volume.
   */
  readonly unneededMs: number;
}

/**
 * Detaches a volume from a node by deleting its VolumeAttachment, if that is safe now.
 * @returns 0 if the detach has started, otherwise the milliseconds to wait, or Infinity if only an update of the Node
 *   object can allow the detach
 */
export async function detachVolume(
  { caches, client }: ControllerContext,
  unneeded: Unneeded,
  signal: AbortSignal,
): Promise<number> {
  const { volume, attachment } = unneeded;
  const { nodeName } = attachment.spec;
  const cachedMs = waitMs(caches.of(nodes).get(nodeName), unneeded);
  if (cachedMs > 0) return cachedMs;
  // The node is read again from the API server because the cache may be stale, and detaching a mounted volume destroys
  // data.
  const node = await readLive(client.resource(nodes), { name: nodeName }, signal);
  const liveMs = waitMs(node, unneeded);
  if (liveMs > 0) return liveMs;
  // The volume is removed from the node's status before the detach, so that the kubelet does not start a new mount.
  if (node) await writeListing(client, { node, volume, isAttached: false }, signal);
  const { name, uid = '' } = attachment.metadata;
  await unlessNotFound(client.resource(volumeAttachments).delete({ name }, { preconditions: { uid } }, { signal }));
  return 0;
}

function waitMs(node: Node | undefined, { volume, attachment, unneededMs }: Unneeded): number {
  const leftMs = Math.max(0, unmountMaxMs - unneededMs);
  // If the Node was deleted, an attached volume still waits for the unmount timeout, because the machine may still be
  // running with the volume mounted.
  if (!node) return attachment.status?.attached === true ? leftMs : 0;
  if (!isManaged(node)) return Infinity;
  if (node.status?.volumesInUse?.includes(volume) !== true || hasOutOfServiceTaint(node)) return 0;
  return isReady(node) ? Infinity : leftMs;
}
