/**
 * Implements LoadBalancer Services without a cloud provider. Every node serves a Service's ports on the node's own
 * addresses, like Docker Swarm's routing mesh. A port belongs to the first Service that requests it. The Service's
 * status is the only persistent record of that ownership, and the Service proxies serve only the ports that the status
 * lists.
 */
import {
  type EndpointSlice,
  type Node,
  type Service,
  internalAddressOf,
  isBehindNat,
  isPublicAddress,
  isReady,
  publicAddressesOf,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { CloudProvider, ClusterView, LoadBalancers } from './provider.ts';

/**
 * Creates a cloud provider whose load balancers use the addresses of the nodes.
 * @param reservedPorts the ports that no Service may use, such as `6443/TCP`
 * @param virtualAddress a floating IP address that is always assigned to one of the nodes. Default: none.
 */
export function nodePortsCloud(reservedPorts: readonly string[], virtualAddress?: string): CloudProvider {
  // The ipMode is `Proxy` because with `VIP`, each node's Service proxy would also intercept the traffic that its own
  // node sends to the Service's ports on other nodes.
  return {
    loadBalancers: (cluster) => ({
      ...sharedAddressBalancers(cluster, {
        reservedPorts,
        ipMode: 'Proxy',
        addressesOf: (service, nodes) =>
          addressesFor(service, servingNodes(service, nodes, cluster.slicesOf(service)), virtualAddress),
      }),
      ownsStatus: (service, nodes) => listsNodeAddress(service, nodes, virtualAddress),
    }),
  };
}

/** Returns true if the Service's load balancer status has an entry of the form that `nodePortsCloud` writes. */
function listsNodeAddress({ status }: Service, nodes: readonly Node[], virtualAddress: string | undefined): boolean {
  const own = new Set([virtualAddress, ...nodes.map(internalAddressOf), ...nodes.flatMap(publicAddressesOf)]);
  const entries = status?.loadBalancer?.ingress ?? [];
  return entries.some(({ ip = '', ipMode, ports = [] }) => ipMode === 'Proxy' && ports.length > 0 && own.has(ip));
}

interface SharedAddresses {
  readonly reservedPorts: readonly string[];
  readonly ipMode: 'Proxy' | 'VIP';
  readonly addressesOf: (service: Service, nodes: readonly Node[]) => readonly string[];
}

/** Creates load balancers that all use the same addresses, so each port can belong to only one Service. */
export function sharedAddressBalancers(
  { services }: ClusterView,
  { reservedPorts, ipMode, addressesOf }: SharedAddresses,
): LoadBalancers {
  /**
   * The ports allocated to each Service in the current leader term, keyed by Service. They are tracked here because the
   * Service's status may not show them yet.
   */
  const given = new Map<string, readonly string[]>();
  /**
   * Returns the ports that a Service holds. A port in its status stays held even if the spec no longer has it, because
   * the proxies would serve that port again as soon as it is added back to the spec.
   */
  const heldBy = (service: Service): readonly string[] => {
    if (service.spec.type !== 'LoadBalancer' || service.spec.loadBalancerClass !== undefined) return [];
    const listed = service.status?.loadBalancer?.ingress?.[0]?.ports?.map(portName) ?? [];
    return [...listed, ...(given.get(keyOf(service)) ?? [])];
  };

  return {
    list: () => Promise.resolve([...given.keys()]),
    async ensure(service, nodes) {
      const ports = portsOf(service);
      const wanted = new Set(ports.map(portName));
      const earlier = given.get(keyOf(service));
      if (earlier)
        given.set(
          keyOf(service),
          earlier.filter((port) => wanted.has(port)),
        );
      const others = services().filter((other) => keyOf(other) !== keyOf(service));
      const holders = new Map(others.flatMap((other) => heldBy(other).map((port) => [port, other] as const)));
      for (const port of wanted) {
        if (reservedPorts.includes(port)) throw portTaken(port, 'Flotilla itself');
        const holder = holders.get(port);
        if (holder) throw portTaken(port, `Service ${keyOf(holder)}`);
      }
      const addresses = addressesOf(service, nodes);
      given.set(keyOf(service), [...wanted]);
      return addresses.map((ip) => ({ ip, ipMode, ports }));
    },
    async remove(key) {
      given.delete(key);
    },
  };
}

/**
 * Returns the nodes that can serve the Service now. If there are none, it falls back to all ready nodes and then to all
 * nodes, because a Service whose status lists no addresses would lose its ports to other Services.
 */
function servingNodes({ spec }: Service, nodes: readonly Node[], slices: readonly EndpointSlice[]): readonly Node[] {
  const ready = nodes.filter(isReady);
  const endpoints = slices.flatMap((slice) => slice.endpoints).filter(({ conditions }) => conditions?.ready !== false);
  const hasEndpoint = ({ metadata }: Node): boolean => endpoints.some(({ nodeName }) => nodeName === metadata.name);
  const serving = spec.externalTrafficPolicy === 'Local' ? ready.filter(hasEndpoint) : ready;
  return [serving, ready].find((some) => some.length > 0) ?? nodes;
}

/**
 * Returns the addresses to list in the Service's load balancer status. Users copy them into DNS records, so only public
 * addresses are listed once any node reports one, and the cluster's floating IP (the virtual address) replaces the
 * nodes' internal addresses.
 * @throws OperatingError `NO_FREE_ADDRESS` if `loadBalancerIP` is not an address of a serving node
 */
function addressesFor(
  { spec }: Service,
  nodes: readonly Node[],
  virtualAddress: string | undefined,
): readonly string[] {
  const { loadBalancerIP = '', externalTrafficPolicy } = spec;
  const dialable = nodes.every(isBehindNat) ? nodes : nodes.filter((node) => !isBehindNat(node));
  const internal = dialable.flatMap((node) => internalAddressOf(node) ?? []).sort();
  const reported = nodes.flatMap(publicAddressesOf);
  if (loadBalancerIP !== '') {
    if ([virtualAddress, ...internal, ...reported].includes(loadBalancerIP)) return [loadBalancerIP];
    const message = `loadBalancerIP ${loadBalancerIP} is not the address of a node that serves this Service; remove the field`;
    throw new OperatingError('NO_FREE_ADDRESS', message);
  }
  // The cluster's floating IP (the virtual address) is not used with `externalTrafficPolicy: Local`, because the node
  // that holds it would respond only if it ran a pod of the Service.
  if (virtualAddress !== undefined && externalTrafficPolicy !== 'Local')
    return [...new Set([virtualAddress, ...reported.filter((one) => !internal.includes(one)).sort()])];
  if (reported.length === 0) return internal;
  const unreported = nodes.filter((node) => publicAddressesOf(node).length === 0);
  const others = unreported.flatMap((node) => internalAddressOf(node) ?? []).filter(isPublicAddress);
  return [...new Set([...reported, ...others])].sort();
}

interface Port {
  readonly port: number;
  readonly protocol: string;
}

function portsOf({ spec }: Service): readonly Port[] {
  return (spec.ports ?? []).map(({ port, protocol = 'TCP' }) => ({ port, protocol }));
}

function portName({ port, protocol }: Port): string {
  return `${port}/${protocol}`;
}

function portTaken(port: string, holder: string): OperatingError {
  return new OperatingError('PORT_IN_USE', `port ${port} of the nodes is used by ${holder}; choose another port`);
}
