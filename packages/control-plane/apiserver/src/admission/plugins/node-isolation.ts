/**
 * Keeps a node from posing as another in its own Node object, which NodeRestriction allows. With another node's
 * hostname label it would attract that node's pods, and with its address or pod CIDR, that node's traffic.
 * This plugin is Flotilla's own.
 */
import { type Node, deepEqual, nodeAddressKey, nodeAddressKeys, nodes, serviceCidrs } from '@flotilla/api';
import { isInRanges } from '@flotilla/base';
import { nodeNameOf } from '../../request/user.ts';
import { type AdmissionPlugin, type ClusterReader, admissionRejection } from '../plugin.ts';

const hostnameLabel = 'kubernetes.io/hostname';
/** Each new address is compared with all nodes. */
const addressesMax = 256;

export const nodeIsolation: AdmissionPlugin = {
  name: 'NodeIsolation',
  resources: ['nodes'],
  async validate(attributes, cluster) {
    const { user, operation, object, current } = attributes;
    const node = nodeNameOf(user);
    if (node === undefined || operation === 'DELETE') return;
    const [next, old] = [object as Node, current as Node | undefined];
    const action = forbiddenChange(next, old) ?? (await foreignAddress(next, old, cluster));
    if (action !== undefined) throw admissionRejection(attributes, `node "${node}" is not allowed to ${action}`);
  },
};

function forbiddenChange(next: Node, old: Node | undefined): string | undefined {
  const cidrsOf = (node: Node | undefined): unknown => [node?.spec.podCIDR ?? '', node?.spec.podCIDRs ?? []];
  if (!deepEqual(cidrsOf(next), cidrsOf(old))) return 'set its pod CIDR';
  const { name, labels, finalizers = [] } = next.metadata;
  // NodeRestriction forbids only changing them. They would keep a removed node's name taken.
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
    // A node's name is its own, even if another node has reported it as an address.
    others.delete(nodeAddressKey(next.metadata.name));
    const taken = added.find((address) => others.has(address) || isInRanges(address, other.spec.podCIDRs ?? []));
    if (taken !== undefined) return `report the address ${taken}, which belongs to node "${other.metadata.name}"`;
  }
  const ranges = (await cluster.list(serviceCidrs)).flatMap(({ spec }) => spec?.cidrs ?? []);
  const ofServices = added.find((address) => isInRanges(address, ranges));
  return ofServices && `report the address ${ofServices}, which is in a Service CIDR`;
}
