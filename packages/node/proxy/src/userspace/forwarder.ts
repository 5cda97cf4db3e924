/** A forwarder serves one route: TCP or UDP. */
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
  /** Replaces the endpoints; address and port stay the same. Connections of endpoints that are no longer alive are cut. */
  update(route: Route): void;
  /** True while this proxy, and no other of the machine, has the port. */
  readonly listening: boolean;
  /** Resolves when this proxy has the port. */
  readonly bound: Promise<void>;
  /** Cuts all connections. Idempotent. */
  close(): Promise<void>;
}

export interface ForwarderContext extends RouteNotices {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The network in which endpoints are reached. */
  readonly network: NetworkAccess;
  /** Ranges of pods, whose connections come from inside of the cluster. */
  readonly clusterRanges: readonly string[];
  /** Whether this proxy itself listens at the endpoint. One connection could then go in a circle until no socket is left. */
  leadsBack(protocol: Protocol, endpoint: Endpoint): boolean;
}

/** Listens at the route's port or, where this user may not have that one, at its substitute. */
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
 * Whether the proxy may connect to the endpoint. The writer of a slice must not reach the programs of the proxy's
 * machine, or the metadata service of a cloud. Where services have loopback addresses, pods have such addresses too.
 * The address of a host port comes from a kubelet, and is trusted.
 */
export function mayReach({ protocol, owner }: Route, endpoint: Endpoint, { leadsBack }: ForwarderContext): boolean {
  const onLoopback = 'containers' in owner.spec || isLoopbackAddress(owner.spec.clusterIP ?? '');
  return !isForbiddenTarget(endpoint.address, { onLoopback }) && !leadsBack(protocol, endpoint);
}

/** Whether the route allows this client. */
export function isAdmitted({ sourceRanges }: Route, client: string): boolean {
  return sourceRanges === undefined || isInRanges(client, sourceRanges);
}
