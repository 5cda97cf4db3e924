/**
 * Turns a cluster config into a spec whose machines all live on this one. With the process runtime they share its
 * loopback, in the ranges of the config. With the sandbox runtime the workers are network namespaces with an address
 * space of their own, and use the ranges that are usual in other clusters.
 */
import { ipAddressIn, ipv4Text, parseIpv4Range } from '@flotilla/base';
import {
  type ClusterSpec,
  type Machine,
  type NetworkSpec,
  type RuntimeSpec,
  gateway,
  gatewayCidr,
  loopback,
} from '../spec.ts';
import type { ClusterConfig } from './cluster-config.ts';

const sandboxCidrs = { nodes: gatewayCidr, pods: '10.244.0.0/16', services: '10.96.0.0/12' } as const;
const ipv6Cidrs = { nodes: 'fd00:10:243::/64', services: 'fd00:10:96::/112' } as const;
const ipv6PodCidr = (index: number): string => `${ipAddressIn(`fd00:10:244:${index.toString(16)}::/64`, 0)}/64`;

/** Offsets in the nodes' network. The DNS servers follow the gateway. */
const [firstDnsServer, firstNode] = [2, 11];
/** Offsets in the Service range, as with kubeadm. */
const [apiService, dnsService] = [1, 10];

export interface LocalSpecOptions extends Pick<ClusterSpec, 'stateDirectory'> {
  readonly runtime: RuntimeSpec;
  /** Default: none. */
  readonly removedNodes?: readonly string[];
}

/** @param config with all ports set */
export function localSpec(config: ClusterConfig, options: LocalSpecOptions): ClusterSpec {
  const { stateDirectory, runtime, removedNodes = [] } = options;
  const { name, brain, nodes, images, network, electionTtlSeconds } = config;
  const isSandbox = runtime.type === 'sandbox';
  const role = { apiPort: config.apiLoadBalancer.port, ingressAddress: addressAt(network.loadBalancerRange, -2) };
  // Certificates cover both runtimes, because the next start may choose the other one.
  const apiServices = [network.serviceRange, sandboxCidrs.services].map((cidr) => addressAt(cidr, apiService));
  const { tls, heartbeatIntervalMs, electionTimeoutMs } = brain;
  const { keepPods, ...nodeTimings } = nodes;
  return {
    name,
    stateDirectory,
    machines: [
      { name: 'localhost', address: loopback, gateway: role },
      ...servers(config),
      ...workers(config, runtime).map((worker) => ({ ...worker, isRemoved: removedNodes.includes(worker.name) })),
    ],
    store: { type: 'replicated', tls, heartbeatIntervalMs, electionTimeoutMs },
    authentication: 'certificates',
    apiServer: {
      certSans: [loopback, gateway.host, ...apiServices],
      flags: config.apiServerFlags,
      ...(config.admissionConfig && { options: { 'admission-control-config-file': config.admissionConfig } }),
    },
    schedulerConfig: config.schedulerConfig ?? undefined,
    controllers: ['*'],
    runtime: { ...runtime, keepPods },
    images: { fallback: images.fallback, registries: images.registries ?? undefined },
    network: {
      ...(isSandbox ? sandboxNetwork(config) : { serviceCidr: network.serviceRange }),
      loadBalancerCidr: network.loadBalancerRange,
    },
    metricsPorts: config.metricsPorts,
    timings: { ...nodeTimings, electionTtlSeconds },
    supervision: { processes: config.processes, restart: config.restart === 'always', logFiles: true },
  };
}

function servers({ brain: { members }, apiServers, schedulers, controllers }: ClusterConfig): readonly Machine[] {
  const length = Math.max(members.length, apiServers.length, schedulers, controllers);
  return Array.from({ length }, (_, i) => ({
    // A node's name has no dot.
    name: `server-${i + 1}.localhost`,
    address: loopback,
    server: {
      member: members[i],
      apiServer: apiServers[i],
      scheduler: i < schedulers ? { name: `scheduler-${i + 1}` } : undefined,
      controllers: i < controllers ? { name: `controllers-${i + 1}` } : undefined,
    },
  }));
}

function workers({ kubelets, network, dualStack }: ClusterConfig, runtime: RuntimeSpec): readonly Machine[] {
  const isSandbox = runtime.type === 'sandbox';
  return kubelets.map(({ name, port }, i) => {
    const sandboxAddress = addressAt(sandboxCidrs.nodes, firstNode + i);
    const worker = {
      kubeletPort: port,
      podCidr: `${addressAt(isSandbox ? sandboxCidrs.pods : network.podRange, i * 256)}/24`,
      ...(dualStack && { ipv6: { nodeAddress: ipAddressIn(ipv6Cidrs.nodes, firstNode + i), podCidr: ipv6PodCidr(i) } }),
      certSans: [loopback, sandboxAddress],
    };
    return { name, address: isSandbox ? sandboxAddress : loopback, worker };
  });
}

function sandboxNetwork({ dns, dualStack }: ClusterConfig): NetworkSpec {
  const servers = Array.from({ length: dns }, (_, i) => addressAt(sandboxCidrs.nodes, firstDnsServer + i));
  return {
    serviceCidr: sandboxCidrs.services,
    ...(dualStack && { ipv6: { gateway: `${ipAddressIn(ipv6Cidrs.nodes, 1)}/64`, serviceCidr: ipv6Cidrs.services } }),
    ...(dns > 0 && { dns: { address: addressAt(sandboxCidrs.services, dnsService), servers } }),
  };
}

/** @param index counts from the end if it is negative */
function addressAt(cidr: string, index: number): string {
  const range = parseIpv4Range(cidr);
  if (!range) throw new Error(`"${cidr}" has passed validation, but is not a CIDR`);
  return ipv4Text(range.first + (index < 0 ? range.size + index : index));
}
