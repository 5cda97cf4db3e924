/** A route: an address and port, and the endpoints to which the dataplane sends its connections. */
import type { Pod, Service } from '@flotilla/api';

/** `ANY` stands for all traffic to an address. The route and its endpoints then have port 0. */
export type Protocol = 'TCP' | 'UDP' | 'SCTP' | 'ANY';

export interface Endpoint {
  readonly address: string;
  readonly port: number;
  /** Whether the endpoint is known to be on another node than the clients of the route. */
  readonly isElsewhere?: boolean;
}

export interface Route {
  readonly protocol: Protocol;
  readonly host: string;
  readonly port: number;
  /** The involved object of events about the route: a Service, or a pod with host ports. */
  readonly owner: Service | Pod;
  /** The kind of the route's address: a cluster IP, an address for clients outside of the cluster, or a node's address for one pod. */
  readonly kind: 'cluster' | 'external' | 'host';
  /** Whether the owner specified the address itself, as an external IP. It yields to all else that has the port. */
  readonly isSelfChosen?: boolean;
  /** Whether it is a load balancer at the node's own address. It yields to node ports and host ports. */
  readonly isOnNode?: boolean;
  /** Whether its address is one of the machine's further addresses. It yields even to an external IP, which an administrator has allowed. */
  readonly isAtFurtherAddress?: boolean;
  /** The endpoints for new connections. */
  readonly endpoints: readonly Endpoint[];
  /** The endpoints for new connections from in-cluster clients, if those may use more endpoints than external ones. */
  readonly insideEndpoints?: readonly Endpoint[];
  /** Whether traffic is dropped instead of refused when there is no local endpoint, because another node may serve it. */
  readonly isSilent?: boolean;
  /** Keys of the endpoints whose connections may stay open. */
  readonly alive: ReadonlySet<string>;
  /** The address ranges of allowed clients; undefined: all. */
  readonly sourceRanges?: readonly string[] | undefined;
  /** The port that is served instead if this user may not use `port`. */
  readonly substitutePort?: number;
  /** Session affinity timeout, in milliseconds; undefined without session affinity. */
  readonly affinityMs: number | undefined;
}

/** `TCP 10.96.0.7:80` → route. */
export type RouteTable = ReadonlyMap<string, Route>;

export function routeKey({ protocol, host, port }: Pick<Route, 'protocol' | 'host' | 'port'>): string {
  return `${protocol} ${placeText({ host, port })}`;
}

/** `10.96.0.7:80`, or `[fd00:10:96::7]:80`. */
export function placeText({ host, port }: Pick<Route, 'host' | 'port'>): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function endpointKey({ address, port }: Endpoint): string {
  return placeText({ host: address, port });
}
