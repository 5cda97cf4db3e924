/**
 * Converts a cluster config to a cluster spec whose machines all run on the user's machine. With the process runtime
 * they share its loopback interface. With the sandbox runtime each worker is a network namespace in a separate address
 * range.
 */
import { ipAddressIn, ipv4Text, parseIpv4Range } from '@flotilla/base';
import {
  type ApiServerSpec,
  type ClusterSpec,
  type Machine,
  type NetworkSpec,
  type RuntimeSpec,
  type StateDirectory,
  loopback,
  serviceOffsets,
  stateDirectoryAt,
} from '@flotilla/cluster';
import type { ClusterConfig } from '../config/cluster-config.ts';
import { resolveNames } from '../config/dns-names.ts';
import { type NodeChanges, noNodeChanges } from '../config/node-changes.ts';
import { type Ranges, plannedRanges } from '../config/ranges.ts';
import { type LocalSpec, type LocalhostSpec, type SandboxSpec, gatewayApiPort } from '../spec.ts';
import { kubeconfigNames } from '../state/context-name.ts';

const ipv6Cidrs = { nodes: 'fd00:10:243::/64', pods: 'fd00:10:244::/56', services: 'fd00:10:96::/112' } as const;
const ipv6PodCidr = (index: number): string => `${ipAddressIn(`fd00:10:244:${index.toString(16)}::/64`, 0)}/64`;

/** The offsets of the fixed addresses within the nodes' CIDR. The DNS servers come right after the gateway. */
const [gateway, firstDnsServer, ingress, host, firstNode] = [1, 2, 9, 10, 11];

const usualKubeletPort = 10_250;

export interface LocalSpecOptions extends Pick<ClusterSpec, 'stateDirectory' | 'firstName' | 'grpcEngine'> {
  /** The name of the context in the administrator's kubeconfig. Default: the cluster's name. */
  readonly contextName?: string;
  readonly runtime: RuntimeSpec;
  /** The cluster's address ranges. Default: the ranges in the config, with fixed defaults for the rest. */
  readonly ranges?: Ranges;
  /** The peer port that each store member had at its first start. See `StoreSpec`. */
  readonly firstPeerPorts?: ReadonlyMap<string, number>;
  /** The nodes that `flotilla node` has added, stopped or removed. Default: no changes. */
  readonly nodeChanges?: NodeChanges;
  /**
   * The number of nodes with which the cluster was started. Any further nodes were added while it was running. Default:
   * all nodes.
   */
  readonly initialNodes?: number;
  /**
   * The nodes whose port the user has chosen. Each other node that has a network of its own gets Kubernetes' port.
   * Default: all nodes.
   */
  readonly nodesWithChosenPort?: readonly string[];
  /** The number of simulated nodes. Default: 0. */
  readonly simulatedNodes?: number | undefined;
}

/**
 * Builds the spec of a local cluster from its config.
 * @param config the cluster config, in which all ports must already be assigned
 */
export function localSpec(config: ClusterConfig, options: LocalSpecOptions): LocalSpec {
  const { stateDirectory, firstName, grpcEngine, contextName, runtime, firstPeerPorts } = options;
  const {
    ranges = plannedRanges(config),
    nodeChanges = noNodeChanges,
    initialNodes = Infinity,
    simulatedNodes = 0,
  } = options;
  const { name, store, nodes, images, electionTtlSeconds } = config;
  const { tls, heartbeatIntervalMs, electionTimeoutMs } = store;
  const { keepPods, ...nodeTimings } = nodes;
  const sandbox = runtime.type === 'sandbox' ? sandboxSpec(config, ranges) : undefined;
  return {
    name,
    firstName,
    stateDirectory,
    machines: [
      { name: 'localhost', address: loopback, isAdmin: true, simulatedNodes },
      ...servers(config),
      ...workers(config, options, ranges).map((worker) => ({
        ...worker,
        absence: (['removed', 'stopped'] as const).find((how) => nodeChanges[how].includes(worker.name)),
      })),
    ],
    lateNodes: config.kubelets.slice(initialNodes).map((node) => node.name),
    store: { type: 'replicated', tls, heartbeatIntervalMs, electionTimeoutMs, firstPeerPorts },
    authentication: 'certificates',
    // The administrator's certificate never expires, because users copy the kubeconfig to places where nothing renews
    // it. That is acceptable because the API listens only on loopback.
    adminKubeconfig: { isPermanent: true, names: contextName === undefined ? undefined : kubeconfigNames(contextName) },
    apiServer: apiServerSpec(config, { ranges, sandbox, state: stateDirectoryAt(stateDirectory) }),
    apiLoadBalancer: {
      port: config.apiLoadBalancer.port,
      nodeAddress: sandbox && `${sandbox.gateway.address}:${gatewayApiPort}`,
    },
    schedulerConfig: config.schedulerConfig,
    controllers: ['*'],
    grpcEngine,
    runtime: { ...runtime, keepPods },
    images: { fallback: images.fallback, registries: images.registries },
    network: {
      ...networkSpec(ranges, sandbox),
      ...(config.allowUnenforcedNetworkPolicies && { allowsUnenforcedPolicies: true }),
    },
    sandbox,
    localhost: localhostSpec(config, ranges),
    metricsPorts: config.metricsPorts,
    timings: { ...nodeTimings, electionTtlSeconds },
    supervision: { processes: config.processes, restart: config.restart === 'always', logFiles: true },
  };
}

interface Layout {
  readonly ranges: Ranges;
  readonly sandbox: SandboxSpec | undefined;
  readonly state: StateDirectory;
}

function apiServerSpec(
  { apiServerFlags, admissionConfig, apiLoadBalancer }: ClusterConfig,
  { ranges, sandbox, state }: Layout,
): ApiServerSpec {
  // The certificate includes the `kubernetes` Service address of both runtimes, because the next start may choose the
  // other runtime.
  const apiServices = [ranges.processServices, ranges.services].map((cidr) => addressAt(cidr, serviceOffsets.api));
  return {
    certSans: [loopback, addressAt(ranges.nodes, gateway), ...apiServices],
    flags: apiServerFlags,
    options: {
      ...(sandbox && { 'egress-selector-config-file': state.egress }),
      'advertise-address': sandbox ? sandbox.gateway.address : loopback,
      'advertise-port': sandbox ? gatewayApiPort : apiLoadBalancer.port,
      ...(admissionConfig && { 'admission-control-config-file': admissionConfig }),
    },
  };
}

function networkSpec(ranges: Ranges, sandbox: SandboxSpec | undefined): NetworkSpec {
  const loadBalancerCidr = ranges.loadBalancers;
  if (!sandbox) return { serviceCidr: ranges.processServices, workerPodCidrs: [ranges.processPods], loadBalancerCidr };
  return {
    serviceCidr: ranges.services,
    ipv6ServiceCidr: sandbox.ipv6?.serviceCidr,
    workerPodCidrs: [ranges.pods, ...(sandbox.ipv6 ? [ipv6Cidrs.pods] : [])],
    loadBalancerCidr,
  };
}

function sandboxSpec({ dns, dualStack }: ClusterConfig, ranges: Ranges): SandboxSpec {
  const servers = Array.from({ length: dns }, (_, i) => addressAt(ranges.nodes, firstDnsServer + i));
  return {
    gateway: { address: addressAt(ranges.nodes, gateway), prefixLength: Number(ranges.nodes.split('/')[1]) },
    ...(dualStack && { ipv6: { gateway: `${ipAddressIn(ipv6Cidrs.nodes, 1)}/64`, serviceCidr: ipv6Cidrs.services } }),
    ...(dns > 0 && { dns: { address: addressAt(ranges.services, serviceOffsets.dns), servers } }),
  };
}

function localhostSpec({ network }: ClusterConfig, ranges: Ranges): LocalhostSpec {
  const { ingressPorts, hostPorts } = network;
  const addresses = { ingress: addressAt(ranges.nodes, ingress), host: addressAt(ranges.nodes, host) };
  // The default Ingress ports are derived from the second octet of the load balancer range, because no other running
  // cluster has the same octet.
  const octet = Number(ranges.loadBalancers.split('.')[1]);
  return {
    ingressAddress: addressAt(ranges.loadBalancers, -2),
    podIngressAddress: addresses.ingress,
    ingressPorts: { http: ingressPorts.http ?? 18_000 + octet, https: ingressPorts.https ?? 19_000 + octet },
    hostAccess: { address: addresses.host, ports: [...new Set(hostPorts)] },
    names: resolveNames(network, addresses),
  };
}

function servers({ store: { members }, apiServers, schedulers, controllers }: ClusterConfig): readonly Machine[] {
  const length = Math.max(members.length, apiServers.length, schedulers, controllers);
  return Array.from({ length }, (_, i) => ({
    // The dot in this name prevents a collision with a node, because local node names cannot contain dots.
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

function workers(
  { kubelets, dualStack }: ClusterConfig,
  { runtime, nodesWithChosenPort }: LocalSpecOptions,
  ranges: Ranges,
): readonly Machine[] {
  const isSandbox = runtime.type === 'sandbox';
  return kubelets.map(({ name, port, labels, taints }, i) => {
    const sandboxAddress = addressAt(ranges.nodes, firstNode + i);
    const worker = {
      kubeletPort: isSandbox && nodesWithChosenPort?.includes(name) === false ? usualKubeletPort : port,
      podCidr: `${addressAt(isSandbox ? ranges.pods : ranges.processPods, i * 256)}/24`,
      ...(dualStack && { ipv6: { nodeAddress: ipAddressIn(ipv6Cidrs.nodes, firstNode + i), podCidr: ipv6PodCidr(i) } }),
      certSans: [loopback, sandboxAddress],
      ...(Object.keys(labels).length + taints.length > 0 && { settings: { labels, taints } }),
    };
    return { name, address: isSandbox ? sandboxAddress : loopback, worker };
  });
}

/** Returns the address at an offset within an IPv4 CIDR. A negative `index` counts from the end. */
function addressAt(cidr: string, index: number): string {
  const range = parseIpv4Range(cidr);
  if (!range) throw new Error(`"${cidr}" has passed validation, but is not a CIDR`);
  return ipv4Text(range.first + (index < 0 ? range.size + index : index));
}
