/**
 * The NodeIsolation admission plugin, which is specific to Flotilla. It stops a kubelet from impersonating another node
 * in its own Node object, which NodeRestriction allows. With another node's hostname label, a node would attract that
 * node's pods. With another node's address, pod CIDR or WireGuard key, it would attract that node's traffic.
 */
import {
  type Node,
  deepEqual,
  isServerNode,
  nodeAddressKey,
  nodeAddressKeys,
  nodes,
  readTunnelReport,
  serviceCidrs,
} from '@flotilla/api';
import { isInRanges } from '@flotilla/base';
import { nodeNameOf } from '../../request/user.ts';
import { type AdmissionAttributes, type AdmissionPlugin, type ClusterReader, admissionRejection } from '../plugin.ts';

const hostnameLabel = 'kubernetes.io/hostname';
/**
 * Maximum number of addresses that a node may add in one write. It limits the cost of comparing each new address with
 * all other nodes.
 */
const addressesMax = 256;

export const nodeIsolation: AdmissionPlugin = {
  name: 'NodeIsolation',
  resources: ['nodes'],
  async validate(attributes, cluster) {
    const { user, operation, object, current } = attributes;
    const node = nodeNameOf(user);
    if (node === undefined || operation === 'DELETE') return;
    const [next, old] = [object as Node, current as Node | undefined];
    const action =
      forbiddenChange(next, old) ??
      (await foreignAddress(next, old, cluster)) ??
      (await foreignTunnelEnd(attributes, cluster));
    if (action !== undefined) throw admissionRejection(attributes, `node "${node}" is not allowed to ${action}`);
  },
};

function forbiddenChange(next: Node, old: Node | undefined): string | undefined {
  const cidrsOf = (node: Node | undefined): unknown => [node?.spec.podCIDR ?? '', node?.spec.podCIDRs ?? []];
  if (!deepEqual(cidrsOf(next), cidrsOf(old))) return 'set its pod CIDR';
  const { name, labels, finalizers = [] } = next.metadata;
  // NodeRestriction only forbids changing finalizers, not setting them on create. A finalizer would keep the node's
  // name in use after the node is deleted.
  if (!old && finalizers.length > 0) return 'set finalizers';
  const allowed = [undefined, name, old?.metadata.labels?.[hostnameLabel]];
  return allowed.includes(labels?.[hostnameLabel]) ? undefined : `set ${hostnameLabel} to anything but its name`;
}

async function foreignAddress(next: Node, old: Node | undefined, cluster: ClusterReader): Promise<string | undefined> {
  const before = new Set(old && nodeAddressKeys(old));
  const added = nodeAddressKeys(next).filter((address) => !before.has(address));
  if (added.length === 0) return undefined;
  if (added.length > addressesMax) return `report more than ${addressesMax} new addresses`;
  for (const other of await cluster.list(nodes)) {
    if (other.metadata.name === next.metadata.name) continue;
    const others = new Set(nodeAddressKeys(other));
    // A node may always report its own name as an address, even if another node has reported that name too.
    others.delete(nodeAddressKey(next.metadata.name));
    const taken = added.find((address) => others.has(address) || isInRanges(address, other.spec.podCIDRs ?? []));
    if (taken !== undefined) return `report the address ${taken}, which belongs to node "${other.metadata.name}"`;
  }
  const ranges = (await cluster.list(serviceCidrs)).flatMap(({ spec }) => spec?.cidrs ?? []);
  const ofServices = added.find((address) => isInRanges(address, ranges));
  return ofServices && `report the address ${ofServices}, which is in a Service CIDR`;
}

/**
 * The other machines send everything for the address in a tunnel report to the holder of its key. So a worker must
 * prove that it has the address, or it could capture their traffic to any host.
 */
async function foreignTunnelEnd(
  { object, current, sourceIp }: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<string | undefined> {
  const [next, old] = [object as Node, current as Node | undefined];
  const { publicKey, address } = readTunnelReport(next) ?? {};
  const before = old && readTunnelReport(old);
  if (publicKey === before?.publicKey && address === before?.address) return undefined;
  const source = sourceIp?.();
  const isProved = [undefined, before?.address, source].includes(address) || (old !== undefined && isServerNode(old));
  if (!isProved) return `offer its tunnel at ${address}, because its requests come from ${source}`;
  for (const other of await cluster.list(nodes)) {
    if (other.metadata.name === next.metadata.name) continue;
    const owner = `node "${other.metadata.name}"`;
    if (publicKey !== undefined && readTunnelReport(other)?.publicKey === publicKey)
      return `use the WireGuard key of ${owner}`;
    if (address !== undefined && nodeAddressKeys(other).includes(address))
      return `offer its tunnel at ${address}, which belongs to ${owner}`;
  }
  return undefined;
}
