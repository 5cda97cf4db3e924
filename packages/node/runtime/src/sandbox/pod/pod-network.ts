/**
 * A node's pod network: each pod has a network namespace and a veth pair, and the node routes between them. There is no
 * bridge, so all pod-to-pod traffic passes through the node's routing.
 */
import { readScript } from '@flotilla/base/child-process';
import { podLinkSysctls } from '@flotilla/network';
import type { ClusterNamespaces } from '../../namespaces/cluster-namespaces.ts';

export interface PodLink {
  /** Name of the pod's network namespace. */
  readonly id: string;
  readonly address: string;
  /** The node's address on its pods' veth pairs. */
  readonly router: string;
  /** The two IPv6 addresses, in a dual-stack cluster. */
  readonly ipv6: { readonly address: string; readonly router: string } | undefined;
}

const nodeScript = `set -e
[ -n "$(ip -oneline address show to "$1")" ] || ip address add "$1/32" dev lo
echo 1 > /proc/sys/net/ipv4/ip_forward
if [ -n "$2" ]; then echo 1 > /proc/sys/net/ipv6/conf/all/forwarding; fi`;

const podScript = readScript(new URL('./pod-network.sh', import.meta.url));

/** @param ipv6Router present in a dual-stack cluster */
export function openNodeNetwork(namespaces: ClusterNamespaces, router: string, ipv6Router = ''): Promise<void> {
  return namespaces.run(nodeScript, [router, ipv6Router]);
}

export function addPodLink(namespaces: ClusterNamespaces, { id, address, router, ipv6 }: PodLink): Promise<void> {
  const second = [ipv6?.address ?? '', ipv6?.router ?? ''];
  const link = linkName(address);
  const sysctls = podLinkSysctls(link, { hasIpv6: ipv6 !== undefined }).map(({ path, value }) => `${path}=${value}`);
  return namespaces.run(podScript, [id, address, router, link, ...second, ...sysctls]);
}

/** Frees the address for another pod at once. A pod with `NET_ADMIN` may have deleted the link itself. */
export function removePodLink(
  namespaces: ClusterNamespaces,
  { id, address }: Pick<PodLink, 'id' | 'address'>,
): Promise<void> {
  return namespaces.run('ip link delete "$2"; ip netns delete "$1"', [id, linkName(address)]);
}

/** The kernel removes the links and their routes a moment after the namespace. */
export function removePodNetwork(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run('ip netns delete "$1"', [id]);
}

/** `pod` plus the address in hex, because link names have at most 15 characters. The rules of the kubelet and the proxy rely on this form. */
function linkName(address: string): string {
  const digits = address.split('.').map((part) => Number(part).toString(16).padStart(2, '0'));
  return `pod${digits.join('')}`;
}
