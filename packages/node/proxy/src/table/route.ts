/** Defines a route, which maps an address and port to the endpoints that the dataplane forwards its connections to. */
import type { Pod, Service } from '@flotilla/api';

/** The protocol of a route. `ANY` means all traffic to an address; the route and its endpoints then have port 0. */
export type Protocol = 'TCP' | 'UDP' | 'SCTP' | 'ANY';

export interface Endpoint {
  readonly address: string;
  readonly port: number;
  /** True if the endpoint is known to run on a different node than this proxy. */
  readonly isElsewhere?: boolean;
}

export interface Route {
  readonly protocol: Protocol;
  readonly host: string;
  readonly port: number;
  /**
   * The Service, or the pod with host ports, that the route belongs to. Events about the route are recorded on this
   * object.
   */
  readonly owner: Service | Pod;
  /**
   * The kind of address: `cluster` is a cluster IP, `external` is an address for clients outside the cluster, and
   * `host` is a pod's host port.
   */
  readonly kind: 'cluster' | 'external' | 'host';
  /**
   * True if the address comes from the Service's `externalIPs`. In a port conflict, such a route loses to routes whose
   * address the cluster assigned.
   */
  readonly isSelfChosen?: boolean;
  /**
   * True if the route is a load balancer on the node's own address. In a port conflict, it loses to node ports and host
   * ports.
   */
  readonly isOnNode?: boolean;
  /**
   * True if the address is one of the machine's additional addresses, not a node address. In a port conflict, such a
   * route loses even to a Service's external IP, because an administrator has allowed that IP.
   */
  readonly isAtFurtherAddress?: boolean;
  /** The endpoints for new connections. */
  readonly endpoints: readonly Endpoint[];
  /**
   * The endpoints on other nodes that get new connections while no program listens at the route's only endpoint. Set
   * only if that endpoint is a port of this machine, and was preferred because of its topology hint.
   */
  readonly standby?: readonly Endpoint[];
  /**
   * The endpoints for new connections from in-cluster clients. Set only if in-cluster clients may use more endpoints
   * than external clients (`externalTrafficPolicy: Local`).
   */
  readonly insideEndpoints?: readonly Endpoint[];
  /**
   * True if traffic is dropped instead of rejected while this node has no local endpoint, because another node may
   * serve the traffic.
   */
  readonly isSilent?: boolean;
  /** The keys (`address:port`) of the endpoints whose existing connections may stay open. */
  readonly alive: ReadonlySet<string>;
  /** The CIDRs of the clients that may connect. Undefined means that all clients may connect. */
  readonly sourceRanges?: readonly string[] | undefined;
  /** The port to listen on instead if this process is not permitted to bind the privileged `port`. */
  readonly substitutePort?: number;
  /** Session affinity timeout, in milliseconds; undefined without session affinity. */
  readonly affinityMs: number | undefined;
}

/** All routes of a proxy, indexed by keys such as `TCP 10.96.0.7:80`. */
export type RouteTable = ReadonlyMap<string, Route>;

export function routeKey({ protocol, host, port }: Pick<Route, 'protocol' | 'host' | 'port'>): string {
  return `${protocol} ${placeText({ host, port })}`;
}

/** Formats a host and port as `10.96.0.7:80` or `[fd00:10:96::7]:80`. */
export function placeText({ host, port }: Pick<Route, 'host' | 'port'>): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function endpointKey({ address, port }: Endpoint): string {
  return placeText({ host: address, port });
}

/** Returns the table in which every route that has standby endpoints leads to those. */
export function withStandbyPromoted(table: RouteTable): RouteTable {
  const promote = (route: Route): Route => {
    const { standby, ...rest } = route;
    return standby ? { ...rest, endpoints: standby } : route;
  };
  return new Map([...table].map(([key, route]) => [key, promote(route)]));
}
