/**
 * Reads and writes the volume lists in a node's status. The attach/detach controller writes `volumesAttached`, and the
 * kubelet writes `volumesInUse` before it mounts a volume.
 */
import { type Node, nodes } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';

/**
 * Returns true if the node has the annotation with which its kubelet asks this controller to attach and detach its
 * volumes.
 */
export function isManaged({ metadata }: Node): boolean {
  return metadata.annotations?.['volumes.kubernetes.io/controller-managed-attach-detach'] !== undefined;
}

export function isListed({ status }: Node, volume: string): boolean {
  return status?.volumesAttached?.some(({ name }) => name === volume) === true;
}

/**
 * Adds the volume to the node's `status.volumesAttached`, or removes it. The update is conditional on the node's
 * resourceVersion, so it fails if the kubelet has started to use the volume since the node was read.
 */
export async function writeListing(
  client: ApiClient,
  { node, volume, isAttached }: { readonly node: Node; readonly volume: string; readonly isAttached: boolean },
  signal: AbortSignal,
): Promise<void> {
  if (isListed(node, volume) === isAttached) return;
  const others = (node.status?.volumesAttached ?? []).filter(({ name }) => name !== volume);
  const volumesAttached = isAttached ? [...others, { name: volume, devicePath: '' }] : others;
  await client.resource(nodes).updateStatus({ ...node, status: { ...node.status, volumesAttached } }, { signal });
}
