/**
 * Deletes stale UDP conntrack entries. A UDP flow has no explicit end: as long as a client sends from the same port,
 * the kernel keeps forwarding it to the first destination. That holds even if the endpoint has been removed, or if the
 * client started before the Service had rules. So the proxy compares the conntrack entries with the routes, and
 * deletes those that do not lead to a current endpoint.
 */
import { type UdpFlows, deleteUdpFlows, listUdpFlows } from '@flotilla/linux';
import { type Endpoint, type Route, type RouteTable, endpointKey, routeKey } from '../table/route.ts';

type RouteChange = Readonly<Record<'before' | 'after', RouteTable>>;

const endpointsOf = (route: Route | undefined): readonly string[] =>
  [...(route?.endpoints ?? []), ...(route?.insideEndpoints ?? [])].map(endpointKey);

/**
 * Deletes the UDP conntrack entries that a change of the route table has made stale.
 * @returns the routes that lost an endpoint, if the kernel refused; otherwise an empty list
 */
export async function forgetStaleFlows({ before, after }: RouteChange): Promise<readonly Route[]> {
  const added = [...after].filter(([key, route]) => carriesUdp(route) && !isServed(before.get(key)) && isServed(route));
  const reduced = [...before].filter(([key, route]) => carriesUdp(route) && hasLost(route, after.get(key)));
  const changed = new Map([...added, ...reduced]);
  const isStaleIn = (key: string, endpoint: Endpoint): boolean =>
    changed.has(key) && !endpointsOf(after.get(key)).includes(endpointKey(endpoint));
  const isStale = ({ host, port, endpoint }: UdpFlows): boolean => {
    const key = routeKey({ protocol: 'UDP', host, port });
    return (
      isStaleIn(key, endpoint) || isStaleIn(routeKey({ protocol: 'ANY', host, port: 0 }), { ...endpoint, port: 0 })
    );
  };
  try {
    await deleteUdpFlows((await listUdpFlows([...changed.values()].map(({ host }) => host))).filter(isStale));
    return [];
  } catch {
    // The caller reports these routes in Events.
    return reduced.map(([, route]) => route);
  }
}

function carriesUdp({ protocol }: Route): boolean {
  return protocol === 'UDP' || protocol === 'ANY';
}

function isServed(route: Route | undefined): boolean {
  return route !== undefined && route.endpoints.length + (route.insideEndpoints?.length ?? 0) > 0;
}

function hasLost(before: Route, after: Route | undefined): boolean {
  if (before === after) return false;
  const kept = new Set(endpointsOf(after));
  return endpointsOf(before).some((endpoint) => !kept.has(endpoint));
}
