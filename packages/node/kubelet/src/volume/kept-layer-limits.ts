/** Limits the writable layers that no pod uses. No eviction frees their disk space, and no quota counts it. */
import { type DirectoryUsage, addUsage, noUsage } from '@flotilla/linux';

export interface IdleLayer {
  readonly namespace: string;
  /** The `ephemeral-storage` limit of its last container; absent or 0 if that had none. */
  readonly limitBytes?: number | undefined;
  /** Whether its namespace enforced `baseline` or `restricted`. Other pods could fill the disk through a hostPath anyway. */
  readonly isTenant?: boolean | undefined;
  readonly usage: DirectoryUsage;
}

/** The most that one node keeps for a tenant's namespace. */
const tenantMax = { layers: 100, gibibytes: 1, inodes: 100_000 };

/**
 * Returns the layers that must be removed, each with the reason.
 * @param layers the most recently used one first
 */
export function findExcessLayers<Layer extends IdleLayer>(layers: readonly Layer[]): ReadonlyMap<Layer, string> {
  const excess = new Map<Layer, string>();
  const kept = new Map<string, { readonly count: number; readonly usage: DirectoryUsage }>();
  for (const layer of layers) {
    const { namespace, limitBytes, isTenant, usage } = layer;
    if (limitBytes && usage.bytes > limitBytes) {
      excess.set(layer, `it has ${usage.bytes} bytes, which exceeds the container's ephemeral-storage limit`);
      continue;
    }
    if (!isTenant) continue;
    const before = kept.get(namespace) ?? { count: 0, usage: noUsage };
    const after = { count: before.count + 1, usage: addUsage(before.usage, usage) };
    const { layers: count, gibibytes, inodes } = tenantMax;
    if (after.count <= count && after.usage.bytes <= gibibytes * 2 ** 30 && after.usage.inodes <= inodes)
      kept.set(namespace, after);
    else
      excess.set(
        layer,
        `a node keeps ${count} unused layers with ${gibibytes} GiB and ${inodes} files for a namespace that enforces Pod Security`,
      );
  }
  return excess;
}
