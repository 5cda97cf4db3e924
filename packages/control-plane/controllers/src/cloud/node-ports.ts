/**
 * Load balancers without a cloud: every node serves a Service's ports at its own addresses, as in Swarm's routing mesh. A port belongs to
 * the first Service that asks for it. The status is the only durable record of that, and the proxies serve only the ports that it lists.
 */
import {
  type EndpointSlice,
  type Node,
  type Service,
  internalAddressOf,
  isPublicAddress,
  isReady,
  publicAddressesOf,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { CloudProvider, ClusterView, LoadBalancers } from './provider.ts';

/**
 * @param reservedPorts ports that no Service gets, such as `6443/TCP`
 * @param virtualAddress an address that one of the nodes always has. Default: none.
 */
export function nodePortsCloud(reservedPorts: readonly string[], virtualAddress?: string): CloudProvider {
  // In mode VIP, every proxy would also catch its own machine's traffic to these ports of the other nodes.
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

/** True if the status has an entry as `nodePortsCloud` writes them. */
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

/** Load balancers that share their addresses, and so must not share a port. */
export function sharedAddressBalancers(
  { services }: ClusterView,
  { reservedPorts, ipMode, addressesOf }: SharedAddresses,
): LoadBalancers {
  /** Service → the ports that it got in this term; its status may not show them yet. */
  const given = new Map<string, readonly string[]>();
  /** A port that the status lists is held even if the spec has dropped it: the proxies serve it again as soon as the spec has it back. */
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

/** The nodes that answer now. If none does, all are listed, because an empty status would give up the ports. */
function servingNodes({ spec }: Service, nodes: readonly Node[], slices: readonly EndpointSlice[]): readonly Node[] {
  const ready = nodes.filter(isReady);
  const endpoints = slices.flatMap((slice) => slice.endpoints).filter(({ conditions }) => conditions?.ready !== false);
  const hasEndpoint = ({ metadata }: Node): boolean => endpoints.some(({ nodeName }) => nodeName === metadata.name);
  const serving = spec.externalTrafficPolicy === 'Local' ? ready.filter(hasEndpoint) : ready;
  return [serving, ready].find((some) => some.length > 0) ?? nodes;
}

/**
 * Users copy the status into DNS records. So it lists only public addresses once a node reports some, and the virtual address takes the
 * place of the addresses that the nodes have in the cluster.
 * @throws OperatingError `NO_FREE_ADDRESS`
 */
function addressesFor(
  { spec }: Service,
  nodes: readonly Node[],
  virtualAddress: string | undefined,
): readonly string[] {
  const { loadBalancerIP = '', externalTrafficPolicy } = spec;
  const internal = nodes.flatMap((node) => internalAddressOf(node) ?? []).sort();
  const reported = nodes.flatMap(publicAddressesOf);
  if (loadBalancerIP !== '') {
    if ([virtualAddress, ...internal, ...reported].includes(loadBalancerIP)) return [loadBalancerIP];
    const message = `loadBalancerIP ${loadBalancerIP} is not the address of a node that serves this Service; remove the field`;
    throw new OperatingError('NO_FREE_ADDRESS', message);
  }
  // With the policy Local, the holder of the virtual address answers only if it has a pod of the Service.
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
