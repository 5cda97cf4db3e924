/**
 * Detaches a volume from a node where no pod needs it. A mounted volume stays attached, unless its node is considered
 * lost.
 */
import { type Node, type VolumeAttachment, isReady, nodes, volumeAttachments } from '@flotilla/api';
import { isNotFound } from '@flotilla/api-client';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { hasOutOfServiceTaint } from '../node-lifecycle/taints.ts';
import { isManaged, writeListing } from './node-volumes.ts';

/** How long a node that is not ready gets to unmount a volume. */
const unmountMaxMs = 360_000;

interface Unneeded {
  readonly volume: string;
  readonly attachment: VolumeAttachment;
  /** For how long this term has seen that no pod on the node needs the volume. */
  readonly unneededMs: number;
}

/** @returns the milliseconds until the volume may be detached; 0 when it is being detached, Infinity while only the node can allow that. */
export async function detachVolume(
  { caches, client }: ControllerContext,
  unneeded: Unneeded,
  signal: AbortSignal,
): Promise<number> {
  const { volume, attachment } = unneeded;
  const { nodeName } = attachment.spec;
  const cachedMs = waitMs(caches.of(nodes).get(nodeName), unneeded);
  if (cachedMs > 0) return cachedMs;
  // Detaching a mounted volume destroys data, so ask the server and not only the cache.
  const node = await readLive(client.resource(nodes), { name: nodeName }, signal);
  const liveMs = waitMs(node, unneeded);
  if (liveMs > 0) return liveMs;
  // Remove the volume from the node's status first: the kubelet then starts no new mount.
  if (node) await writeListing(client, { node, volume, isAttached: false }, signal);
  const { name, uid = '' } = attachment.metadata;
  try {
    await client.resource(volumeAttachments).delete({ name }, { preconditions: { uid } }, { signal });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
  return 0;
}

function waitMs(node: Node | undefined, { volume, attachment, unneededMs }: Unneeded): number {
  const leftMs = Math.max(0, unmountMaxMs - unneededMs);
  // The machine of a deleted node may still run, and nobody can tell what it has mounted.
  if (!node) return attachment.status?.attached === true ? leftMs : 0;
  if (!isManaged(node)) return Infinity;
  if (node.status?.volumesInUse?.includes(volume) !== true || hasOutOfServiceTaint(node)) return 0;
  return isReady(node) ? Infinity : leftMs;
}
