/** The volumes in a node's status. The controller writes `volumesAttached`; the kubelet writes `volumesInUse` before it mounts a volume. */
import { type Node, nodes } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';

/** A kubelet sets this annotation when it wants its volumes attached by the controller. */
export function isManaged({ metadata }: Node): boolean {
  return metadata.annotations?.['volumes.kubernetes.io/controller-managed-attach-detach'] !== undefined;
}

export function isListed({ status }: Node, volume: string): boolean {
  return status?.volumesAttached?.some(({ name }) => name === volume) === true;
}

/**
 * Updates exactly the given version of the node, so the write fails if the kubelet has begun to use the volume since.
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
