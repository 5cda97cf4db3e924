/**
 * The addresses of a cluster. Pods that are plain processes share the machine's loopback with everything else, in
 * ranges that the config names. Pods of the sandbox runtime live in a world that has its own IPv4 address space, with
 * the ranges that are usual in other clusters.
 */
import { ipAddressIn, ipv4Text } from '@flotilla/base';
import type { NodeIpv6 } from '@flotilla/network';
import { parseRange } from '../config/address-range.ts';
import type { ClusterConfig } from '../config/cluster-config.ts';
import { host } from '../config/draw-ports.ts';

export interface ClusterNode {
  readonly name: string;
  readonly address: string;
  /** Range of its pods. */
  readonly podCidr: string;
  /** Present in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6;
}

export interface ClusterDns {
  /** Address of the DNS service that pods use. */
  readonly address: string;
  /** Addresses of the servers behind it. */
  readonly servers: readonly string[];
}

export interface ClusterNetwork {
  readonly serviceRange: string;
  /** Absent where pods have no `resolv.conf` of their own. */
  readonly dns?: ClusterDns;
  readonly nodes: readonly ClusterNode[];
  /** Present in a dual-stack cluster. */
  readonly ipv6?: { readonly gateway: string; readonly serviceCidr: string };
}

/** The world's own address on the network of the nodes, and where its API server is. */
export const gateway = { host: '10.243.0.1', port: 6443 } as const;
export const gatewayCidr = `${gateway.host}/24`;

/** The IPv6 ranges. Each node also has a /64 of the pods' range. */
const ipv6Ranges = { nodes: 'fd00:10:243::/64', services: 'fd00:10:96::/112' } as const;
const ipv6PodRange = (index: number): string => `${ipAddressIn(`fd00:10:244:${index.toString(16)}::/64`, 0)}/64`;

const worldRanges = { nodes: '10.243.0.0/24', pods: '10.244.0.0/16', services: '10.96.0.0/12' } as const;
/** The number of addresses in the nodes' network that are not given to nodes. */
const reservedForGateway = 10;
/** The DNS servers' addresses follow the gateway's address. */
const firstDnsServer = 2;
/** The offset of the DNS service in the service range, as in kubeadm. */
const dnsServiceAddress = 10;

export function loopbackNetwork({ network, kubelets }: ClusterConfig): ClusterNetwork {
  const nodes = kubelets.map(({ name }, i) => ({ name, address: host, podCidr: nodeRange(network.podRange, i) }));
  return { serviceRange: network.serviceRange, nodes };
}

export function worldNetwork({ kubelets, dns, dualStack }: ClusterConfig): ClusterNetwork {
  const nodes = kubelets.map(({ name }, i) => ({
    name,
    address: addressAt(worldRanges.nodes, reservedForGateway + 1 + i),
    podCidr: nodeRange(worldRanges.pods, i),
    ...(dualStack && {
      ipv6: { nodeAddress: ipAddressIn(ipv6Ranges.nodes, reservedForGateway + 1 + i), podCidr: ipv6PodRange(i) },
    }),
  }));
  const servers = Array.from({ length: dns }, (_, i) => addressAt(worldRanges.nodes, firstDnsServer + i));
  const { services: serviceRange } = worldRanges;
  return {
    serviceRange,
    nodes,
    ...(dualStack && {
      ipv6: { gateway: `${ipAddressIn(ipv6Ranges.nodes, 1)}/64`, serviceCidr: ipv6Ranges.services },
    }),
    ...(dns > 0 && { dns: { address: addressAt(serviceRange, dnsServiceAddress), servers } }),
  };
}

/** The first address of the services is that of the API server. */
export function apiServerAddress({ serviceRange }: ClusterNetwork): string {
  return addressAt(serviceRange, 1);
}

/** A /24 of the range for each node, in order. */
function nodeRange(range: string, index: number): string {
  return `${addressAt(range, index * 256)}/24`;
}

/** The last usable address. The very last address of a range is reserved. */
export function lastAddress(range: string): string {
  return addressAt(range, -2);
}

/** @param index counts from the end where it is negative */
function addressAt(range: string, index: number): string {
  const parsed = parseRange(range);
  // The config's ranges were checked when the config was read.
  if (typeof parsed === 'string') throw new Error(parsed);
  return ipv4Text(parsed.first + (index < 0 ? parsed.size + index : index));
}
