/** Publishes a node's CSI drivers in the API: in its CSINode, and in labels and annotations of the Node. */
import { type CSINode, type CSINodeDriver, type Node, csiNodes, deepEqual, nodes } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';

/** A CSI driver's name and its response to `NodeGetInfo`. */
export interface DriverInfo {
  readonly name: string;
  readonly nodeId: string;
  /** The maximum number of the driver's volumes on this node. 0 means no limit. */
  readonly maxVolumes: number;
  readonly topology: Readonly<Record<string, string>>;
}

export interface NodeDrivers {
  readonly node: Node;
  readonly drivers: readonly DriverInfo[];
}

const maxInt32 = 2 ** 31 - 1;

/**
 * Writes the list of drivers to the CSINode, and their node IDs and topology labels to the Node. As in Kubernetes,
 * topology labels are not removed when their driver is.
 */
export async function writeDrivers(
  client: ApiClient,
  { node, drivers }: NodeDrivers,
  signal: AbortSignal,
): Promise<void> {
  const nodeIds = Object.fromEntries(drivers.map(({ name, nodeId }) => [name, nodeId]));
  const metadata = {
    labels: Object.fromEntries(drivers.flatMap(({ topology }) => Object.entries(topology))),
    annotations: {
      'csi.volume.kubernetes.io/nodeid': drivers.length > 0 ? JSON.stringify(nodeIds) : null,
      'volumes.kubernetes.io/controller-managed-attach-detach': 'true',
    },
  };
  // Write the CSINode first, because the attacher needs the node ID from it as soon as the Node's annotation enables
  // attachments.
  await writeCsiNode(client, { node, drivers }, signal);
  const patch = { type: 'application/merge-patch+json', body: { metadata } } as const;
  await client.resource(nodes).patch({ name: node.metadata.name }, patch, { signal });
}

async function writeCsiNode(client: ApiClient, { node, drivers }: NodeDrivers, signal: AbortSignal): Promise<void> {
  const { name, uid = '' } = node.metadata;
  const resource = client.resource(csiNodes);
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name, uid }];
  const entries = drivers.map(entryOf);
  const known = await unlessNotFound(resource.get({ name }, { signal }));
  if (!known) {
    const { apiVersion, kind } = csiNodes;
    await resource.create(
      { apiVersion, kind, metadata: { name, ownerReferences }, spec: { drivers: entries } },
      { signal },
    );
    return;
  }
  const update = ({ metadata }: CSINode, list: readonly CSINodeDriver[]): Promise<CSINode> =>
    resource.update({ ...known, metadata: { ...metadata, ownerReferences }, spec: { drivers: list } }, { signal });
  // `drivers` can be null, because Kubernetes' API server sends null for an empty list.
  const before: readonly CSINodeDriver[] = known.spec.drivers ?? [];
  // The driver entries of a CSINode are immutable, so a changed entry is removed in one update and added again in the
  // next.
  const kept = before.filter((old) => entries.some((entry) => deepEqual(comparable(entry), comparable(old))));
  const current = kept.length < before.length ? await update(known, kept) : known;
  if (kept.length < entries.length || current.metadata.ownerReferences?.[0]?.uid !== uid)
    await update(current, entries);
}

function entryOf({ name, nodeId, maxVolumes, topology }: DriverInfo): CSINodeDriver {
  const limit = maxVolumes > 0 && { allocatable: { count: Math.min(maxVolumes, maxInt32) } };
  return { name, nodeID: nodeId, topologyKeys: Object.keys(topology).sort(), ...limit };
}

function comparable({ name, nodeID, topologyKeys, allocatable }: CSINodeDriver): unknown {
  return [name, nodeID, topologyKeys ?? [], allocatable?.count];
}
