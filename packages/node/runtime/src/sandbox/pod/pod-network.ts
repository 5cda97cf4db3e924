/**
 * Sets up a node's pod network. Each pod has a network namespace and a veth pair, and the node routes between the pods.
 * There is no bridge, so all pod-to-pod traffic passes through the node's routing.
 */
import { readScript } from '@flotilla/base/child-process';
import { podLinkSysctls } from '@flotilla/network';
import type { ClusterNamespaces } from '../../namespaces/cluster-namespaces.ts';

export interface PodLink {
  /** Name of the pod's network namespace. */
  readonly id: string;
  readonly address: string;
  /** The node's IP address on the veth pair, which the pod uses as its gateway. */
  readonly router: string;
  /** The pod's IPv6 address and IPv6 gateway. Set only in a dual-stack cluster. */
  readonly ipv6: { readonly address: string; readonly router: string } | undefined;
}

const nodeScript = `set -e
[ -n "$(ip -oneline address show to "$1")" ] || ip address add "$1/32" dev lo
echo 1 > /proc/sys/net/ipv4/ip_forward
if [ -n "$2" ]; then echo 1 > /proc/sys/net/ipv6/conf/all/forwarding; fi`;

const podScript = readScript(new URL('./pod-network.sh', import.meta.url));

/**
 * Assigns the pods' gateway address to the node, and enables IP forwarding.
 * @param ipv6Router the pods' IPv6 gateway, in a dual-stack cluster; it enables IPv6 forwarding
 */
export function openNodeNetwork(namespaces: ClusterNamespaces, router: string, ipv6Router = ''): Promise<void> {
  return namespaces.run(nodeScript, [router, ipv6Router]);
}

export function addPodLink(namespaces: ClusterNamespaces, { id, address, router, ipv6 }: PodLink): Promise<void> {
  const second = [ipv6?.address ?? '', ipv6?.router ?? ''];
  const link = linkName(address);
  const sysctls = podLinkSysctls(link, { hasIpv6: ipv6 !== undefined }).map(({ path, value }) => `${path}=${value}`);
  return namespaces.run(podScript, [id, address, router, link, ...second, ...sysctls]);
}

/**
 * Deletes a pod's veth pair and network namespace. The veth is deleted explicitly so that its address can be reused
 * immediately. That step may fail, because a pod with `NET_ADMIN` can delete the link itself.
 */
export function removePodLink(
  namespaces: ClusterNamespaces,
  { id, address }: Pick<PodLink, 'id' | 'address'>,
): Promise<void> {
  return namespaces.run('ip link delete "$2"; ip netns delete "$1"', [id, linkName(address)]);
}

/** Deletes a pod's network namespace. The kernel removes its links and their routes shortly afterwards. */
export function removePodNetwork(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run('ip netns delete "$1"', [id]);
}

/**
 * Returns the name of a pod's veth interface: `pod` followed by the IPv4 address in hexadecimal, because interface
 * names are limited to 15 characters. The nftables rules of the kubelet and the proxy rely on this format.
 */
function linkName(address: string): string {
  const digits = address.split('.').map((part) => Number(part).toString(16).padStart(2, '0'));
  return `pod${digits.join('')}`;
}
