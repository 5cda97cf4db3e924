/**
 * Chooses the endpoints of a service for the clients of one node: by the service's policy and by nearness. Terminating
 * endpoints are used when there are no others.
 */
import type { PortEndpoint } from '@flotilla/api';

export interface NodePlace {
  readonly name: string;
  readonly zone: string | undefined;
}

export interface EndpointPolicy {
  /** Whether only endpoints on the client's node may be used. */
  readonly isLocal: boolean;
  /** Undefined outside of the cluster, where no node is near. */
  readonly node: NodePlace | undefined;
}

export function usableEndpoints(
  all: readonly PortEndpoint[],
  { isLocal, node }: EndpointPolicy,
): readonly PortEndpoint[] {
  const allowed = isLocal && node ? all.filter(({ nodeName }) => nodeName === node.name) : all;
  const ready = allowed.filter(({ isReady }) => isReady);
  if (ready.length === 0) return allowed.filter(({ isServing, isTerminating }) => isServing && isTerminating);
  return isLocal || !node ? ready : nearest(ready, node);
}

/** Hints count only when all endpoints have them, and some are for this node: else traffic would be lost. */
function nearest(ready: readonly PortEndpoint[], { name, zone }: NodePlace): readonly PortEndpoint[] {
  const ofNode = ready.filter(({ forNodes }) => forNodes?.includes(name));
  if (ofNode.length > 0 && ready.every(({ forNodes }) => forNodes)) return ofNode;
  const ofZone = ready.filter(({ forZones }) => zone !== undefined && forZones?.includes(zone));
  return ofZone.length > 0 && ready.every(({ forZones }) => forZones) ? ofZone : ready;
}
