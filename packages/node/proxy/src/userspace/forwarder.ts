/**
 * Defines the interface of a forwarder, which serves one TCP or UDP route in userspace, and the functions that both
 * kinds of forwarder share.
 */
import {
  type Clock,
  type Logger,
  type NetworkAccess,
  errorCodeOf,
  isForbiddenTarget,
  isLoopbackAddress,
  isInRanges,
} from '@flotilla/base';
import type { RouteNotices } from '../table/dataplane.ts';
import type { Endpoint, Protocol, Route } from '../table/route.ts';

export interface Forwarder {
  /**
   * Updates the route's endpoints; its address and port do not change. Connections to endpoints that are no longer in
   * `route.alive` are closed.
   */
  update(route: Route): void;
  /** True while this proxy has bound the port. False while, for example, another proxy on the machine holds it. */
  readonly listening: boolean;
  /** Resolves when this proxy has bound the port. */
  readonly bound: Promise<void>;
  /** Stops listening and closes all connections. It is safe to call more than once. */
  close(): Promise<void>;
}

export interface ForwarderContext extends RouteNotices {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The network through which the forwarder connects to endpoints. */
  readonly network: NetworkAccess;
  /** The cluster's pod CIDRs. Connections from these ranges count as in-cluster traffic. */
  readonly clusterRanges: readonly string[];
  /**
   * Returns true if this proxy itself listens on the endpoint's address and port. Forwarding to such an endpoint could
   * loop until the process runs out of sockets.
   */
  leadsBack(protocol: Protocol, endpoint: Endpoint): boolean;
}

/** Listens on the route's port, or on its substitute port if this user is not permitted to bind the original one. */
export async function listenOrMove(
  route: Route,
  listen: (port: number) => Promise<void>,
  { bound }: RouteNotices,
): Promise<void> {
  const { port, substitutePort } = route;
  try {
    await listen(port);
    bound(route, port);
  } catch (error) {
    if (errorCodeOf(error) !== 'EACCES' || substitutePort === undefined) throw error;
    await listen(substitutePort);
    bound(route, substitutePort);
  }
}

/**
 * Returns true if the proxy may connect to the endpoint. The author of an EndpointSlice must not be able to reach
 * programs on the proxy's machine or a cloud's metadata service. Loopback endpoints are allowed in two cases: if the
 * Service has a loopback cluster IP, because pods then have loopback addresses too, and for a host port, whose address
 * comes from a kubelet and is trusted.
 */
export function mayReach({ protocol, owner }: Route, endpoint: Endpoint, { leadsBack }: ForwarderContext): boolean {
  const onLoopback = 'containers' in owner.spec || isLoopbackAddress(owner.spec.clusterIP ?? '');
  return !isForbiddenTarget(endpoint.address, { onLoopback }) && !leadsBack(protocol, endpoint);
}

/** Returns true if the client's address is within the route's source ranges, or if the route has no source ranges. */
export function isAdmitted({ sourceRanges }: Route, client: string): boolean {
  return sourceRanges === undefined || isInRanges(client, sourceRanges);
}
