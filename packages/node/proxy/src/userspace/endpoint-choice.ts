/**
 * Chooses the endpoint for a new client: round-robin or, with session affinity, the endpoint that the client used
 * before. The result is an ordered list, so that the caller can try the next endpoint if the first does not answer.
 */
import { type BoundedMap, type Clock, createBoundedMap, isInRanges } from '@flotilla/base';
import { type Endpoint, type Route, endpointKey } from '../table/route.ts';

interface EndpointChoice {
  /**
   * Replaces the list of endpoints. With session affinity, a client stays on its endpoint if that endpoint is still in
   * the list.
   */
  update(endpoints: readonly Endpoint[], options: { readonly affinityMs: number | undefined }): void;
  /** Returns all endpoints, in the order in which they should be tried for this client. */
  order(client: string): readonly Endpoint[];
  /** Records that the client was connected to this endpoint, for session affinity. */
  chose(client: string, endpoint: Endpoint): void;
}

/**
 * Maximum number of clients that are remembered for session affinity. The least recently seen client is evicted first.
 */
const maxClients = 10_000;

function createEndpointChoice(clock: Clock): EndpointChoice {
  let clients: BoundedMap<string, { readonly key: string; readonly seenMs: number }> | undefined;
  let endpoints: readonly Endpoint[] = [];
  let affinityMs: number | undefined;
  let rotation = 0;

  const remembered = (client: string): Endpoint | undefined => {
    const entry = clients?.get(client);
    if (affinityMs === undefined || !entry || clock.monotonicMs() - entry.seenMs > affinityMs) return undefined;
    return endpoints.find((endpoint) => endpointKey(endpoint) === entry.key);
  };

  return {
    update(next, options) {
      endpoints = next;
      affinityMs = options.affinityMs;
      if (affinityMs === undefined) clients = undefined;
    },
    order(client) {
      if (endpoints.length === 0) return [];
      const start = rotation++ % endpoints.length;
      const rotated = [...endpoints.slice(start), ...endpoints.slice(0, start)];
      const first = remembered(client);
      return first ? [first, ...rotated.filter((endpoint) => endpoint !== first)] : rotated;
    },
    chose(client, endpoint) {
      if (affinityMs === undefined) return;
      clients ??= createBoundedMap(maxClients);
      clients.set(client, { key: endpointKey(endpoint), seenMs: clock.monotonicMs() });
    },
  };
}

export interface RouteChoice extends Pick<EndpointChoice, 'order' | 'chose'> {
  update(route: Route): void;
}

/**
 * Creates the endpoint selection for one route. If the route has separate endpoints for in-cluster clients, then
 * in-cluster and external clients are balanced separately.
 */
export function createRouteChoice(clock: Clock, clusterRanges: readonly string[]): RouteChoice {
  const [outside, inside] = [createEndpointChoice(clock), createEndpointChoice(clock)];
  let route: Route | undefined;
  const choiceOf = (client: string): EndpointChoice => {
    if (!route?.insideEndpoints) return outside;
    // A connection from the node itself counts as in-cluster. It is recognized by its source address, which equals its
    // destination address.
    return client === route.host || isInRanges(client, clusterRanges) ? inside : outside;
  };
  return {
    update(next) {
      route = next;
      outside.update(next.endpoints, next);
      inside.update(next.insideEndpoints ?? [], next);
    },
    order: (client) => choiceOf(client).order(client),
    chose: (client, endpoint) => choiceOf(client).chose(client, endpoint),
  };
}
