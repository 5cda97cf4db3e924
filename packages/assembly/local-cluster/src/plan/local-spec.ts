/**
 * Turns a cluster config into a spec whose machines all live on this one. With the process runtime they share its
 * loopback. With the sandbox runtime the workers are network namespaces with an address
 * space of their own.
 */
import { ipAddressIn, ipv4Text, parseIpv4Range } from '@flotilla/base';
import {
  type ClusterSpec,
  type GatewayRole,
  type Machine,
  type NetworkSpec,
  type RuntimeSpec,
  loopback,
} from '../../../cluster/src/spec.ts';
import type { ClusterConfig } from '../config/cluster-config.ts';
import { type NodeChanges, noNodeChanges } from '../config/node-changes.ts';
import { type Ranges, plannedRanges } from '../config/ranges.ts';

const ipv6Cidrs = { nodes: 'fd00:10:243::/64', pods: 'fd00:10:244::/56', services: 'fd00:10:96::/112' } as const;
const ipv6PodCidr = (index: number): string => `${ipAddressIn(`fd00:10:244:${index.toString(16)}::/64`, 0)}/64`;

/** Offsets in the nodes' network. The DNS servers follow the gateway. */
const [gateway, firstDnsServer, host, firstNode] = [1, 2, 10, 11];
/** Offsets in the Service range, as with kubeadm. */
const [apiService, dnsService] = [1, 10];

export interface LocalSpecOptions extends Pick<ClusterSpec, 'stateDirectory'> {
  readonly runtime: RuntimeSpec;
  /** Default: those of the config, and fixed ones for the rest. */
  readonly ranges?: Ranges;
  /** See `StoreSpec`. */
  readonly firstPeerPorts?: ReadonlyMap<string, number>;
  /** Default: none. */
  readonly nodeChanges?: NodeChanges;
  /** The number of nodes with which the cluster was started. Default: all. */
  readonly initialNodes?: number;
  /** Default: none. */
  readonly simulatedNodes?: number | undefined;
}

/** @param config with all ports set */
export function localSpec(config: ClusterConfig, options: LocalSpecOptions): ClusterSpec {
  const {
    stateDirectory,
    runtime,
    ranges = plannedRanges(config),
    nodeChanges = noNodeChanges,
    initialNodes = Infinity,
    simulatedNodes = 0,
  } = options;
  const { name, brain, nodes, images, electionTtlSeconds } = config;
  const isSandbox = runtime.type === 'sandbox';
  // Certificates cover both runtimes, because the next start may choose the other one.
  const apiServices = [ranges.processServices, ranges.services].map((cidr) => addressAt(cidr, apiService));
  const { tls, heartbeatIntervalMs, electionTimeoutMs } = brain;
  const { keepPods, ...nodeTimings } = nodes;
  return {
    name,
    stateDirectory,
    machines: [
      {
        name: 'localhost',
        address: loopback,
        gateway: gatewayRole(config, ranges),
        ...(simulatedNodes > 0 && { simulatedNodes }),
      },
      ...servers(config),
      ...workers(config, runtime, ranges).map((worker, i) => ({
        ...worker,
        absence: (['removed', 'stopped'] as const).find((how) => nodeChanges[how].includes(worker.name)),
        isLate: i >= initialNodes,
      })),
    ],
    store: { type: 'replicated', tls, heartbeatIntervalMs, electionTimeoutMs, firstPeerPorts: options.firstPeerPorts },
    authentication: 'certificates',
    apiServer: {
      certSans: [loopback, addressAt(ranges.nodes, gateway), ...apiServices],
      flags: config.apiServerFlags,
      ...(config.admissionConfig && { options: { 'admission-control-config-file': config.admissionConfig } }),
    },
    schedulerConfig: config.schedulerConfig ?? undefined,
    controllers: ['*'],
    runtime: { ...runtime, keepPods },
    images: { fallback: images.fallback, registries: images.registries ?? undefined },
    network: {
      ...(isSandbox
        ? sandboxNetwork(config, ranges)
        : { serviceCidr: ranges.processServices, localPodCidrs: [ranges.processPods] }),
      loadBalancerCidr: ranges.loadBalancers,
    },
    metricsPorts: config.metricsPorts,
    timings: { ...nodeTimings, electionTtlSeconds },
    supervision: { processes: config.processes, restart: config.restart === 'always', logFiles: true },
  };
}

function gatewayRole(
  { apiLoadBalancer, network: { ingressPorts, hostPorts } }: ClusterConfig,
  ranges: Ranges,
): GatewayRole {
  // No other running cluster has this number.
  const octet = Number(ranges.loadBalancers.split('.')[1]);
  return {
    apiPort: apiLoadBalancer.port,
    ingressAddress: addressAt(ranges.loadBalancers, -2),
    ingressPorts: { http: ingressPorts.http ?? 18_000 + octet, https: ingressPorts.https ?? 19_000 + octet },
    hostAccess: { address: addressAt(ranges.nodes, host), ports: [...new Set(hostPorts)] },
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

function workers({ kubelets, dualStack }: ClusterConfig, runtime: RuntimeSpec, ranges: Ranges): readonly Machine[] {
  const isSandbox = runtime.type === 'sandbox';
  return kubelets.map(({ name, port, labels, taints }, i) => {
    const sandboxAddress = addressAt(ranges.nodes, firstNode + i);
    const worker = {
      kubeletPort: port,
      podCidr: `${addressAt(isSandbox ? ranges.pods : ranges.processPods, i * 256)}/24`,
      ...(dualStack && { ipv6: { nodeAddress: ipAddressIn(ipv6Cidrs.nodes, firstNode + i), podCidr: ipv6PodCidr(i) } }),
      certSans: [loopback, sandboxAddress],
      ...(Object.keys(labels).length + taints.length > 0 && { settings: { labels, taints } }),
    };
    return { name, address: isSandbox ? sandboxAddress : loopback, worker };
  });
}

function sandboxNetwork({ dns, dualStack }: ClusterConfig, ranges: Ranges): NetworkSpec {
  const servers = Array.from({ length: dns }, (_, i) => addressAt(ranges.nodes, firstDnsServer + i));
  return {
    serviceCidr: ranges.services,
    localPodCidrs: [ranges.pods, ...(dualStack ? [ipv6Cidrs.pods] : [])],
    gateway: { address: addressAt(ranges.nodes, gateway), prefixLength: Number(ranges.nodes.split('/')[1]) },
    ...(dualStack && { ipv6: { gateway: `${ipAddressIn(ipv6Cidrs.nodes, 1)}/64`, serviceCidr: ipv6Cidrs.services } }),
    ...(dns > 0 && { dns: { address: addressAt(ranges.services, dnsService), servers } }),
  };
}

/** @param index counts from the end if it is negative */
function addressAt(cidr: string, index: number): string {
  const range = parseIpv4Range(cidr);
  if (!range) throw new Error(`"${cidr}" has passed validation, but is not a CIDR`);
  return ipv4Text(range.first + (index < 0 ? range.size + index : index));
}
