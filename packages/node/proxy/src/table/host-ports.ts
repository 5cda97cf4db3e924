/** Computes the routes for the `hostPort`s of pods. */
import { type Pod, isFinished, isReady, isTerminating } from '@flotilla/api';
import { ipFamilyOf } from '@flotilla/base';
import { type Endpoint, type Protocol, type Route, endpointKey, routeKey } from './route.ts';
import { chooseSubstitutePort } from './substitute-port.ts';

/**
 * Returns one route for each address and host port of the pods. In a local cluster, pods on different nodes may use the
 * same host port, while the machine has only one address for all nodes. The route then leads to the ready pods, or to
 * all of them if none is ready.
 * @param addresses the node's addresses, which are used for ports without a `hostIP`
 */
export function hostPortRoutes(pods: readonly Pod[], addresses: readonly string[]): readonly Route[] {
  const all = joined(routesOf(pods, addresses));
  const ready = joined(routesOf(pods.filter(isServing), addresses));
  return [...all].map(([key, route]) => ({ ...route, endpoints: (ready.get(key) ?? route).endpoints }));
}

/**
 * Returns a route for each port with `hostIP: 127.0.0.1` in a `hostNetwork` pod. The routes are for a proxy that runs
 * on the host, outside the cluster network. A Service could not publish such a port, because the node's own proxy would
 * bind it and the pod could then not listen on it.
 */
export function nodeNetworkRoutes(pods: readonly Pod[]): readonly Route[] {
  const asking = pods.flatMap((pod) => {
    if (pod.spec.hostNetwork !== true) return [];
    const containers = pod.spec.containers.map((container) => ({
      ...container,
      ports: (container.ports ?? []).filter(({ hostIP }) => hostIP === '127.0.0.1'),
    }));
    return { ...pod, spec: { ...pod.spec, hostNetwork: false, containers, initContainers: [] } };
  });
  return hostPortRoutes(asking, []).map((route) => {
    const substitutePort = chooseSubstitutePort({ spec: {} }, route);
    return { ...route, ...(substitutePort !== undefined && { substitutePort }) };
  });
}

function isServing(pod: Pod): boolean {
  return !isTerminating(pod) && isReady(pod);
}

/** Merges routes that have the same protocol, address and port into one route with all their endpoints. */
function joined(routes: readonly Route[]): ReadonlyMap<string, Route> {
  const byKey = new Map<string, Route>();
  for (const route of routes) {
    const known = byKey.get(routeKey(route));
    const endpoints = [...(known?.endpoints ?? []), ...route.endpoints];
    byKey.set(routeKey(route), { ...(known ?? route), endpoints, alive: new Set(endpoints.map(endpointKey)) });
  }
  return byKey;
}

function routesOf(pods: readonly Pod[], addresses: readonly string[]): readonly Route[] {
  return pods.flatMap((pod) => {
    const { podIP = '', podIPs = [{ ip: podIP }] } = pod.status ?? {};
    // A `hostNetwork` pod needs no route, because it binds the node's ports directly.
    if (podIP === '' || pod.spec.hostNetwork === true || isFinished(pod)) return [];
    const ports = [...(pod.spec.initContainers ?? []), ...pod.spec.containers].flatMap(({ ports: own = [] }) => own);
    return ports.flatMap(({ hostPort = 0, hostIP = '', containerPort, protocol = 'TCP' }) => {
      if (hostPort === 0) return [];
      return hostsOf(hostIP, addresses).flatMap((host): readonly Route[] => {
        const address = podIPs.find(({ ip }) => ipFamilyOf(ip) === ipFamilyOf(host))?.ip;
        if (address === undefined) return [];
        const endpoint: Endpoint = { address, port: containerPort };
        const route = { protocol: protocol as Protocol, host, port: hostPort, owner: pod, kind: 'host' } as const;
        return [{ ...route, endpoints: [endpoint], alive: new Set([endpointKey(endpoint)]), affinityMs: undefined }];
      });
    });
  });
}

/**
 * Returns the addresses on which a host port with the given `hostIP` is served. An empty value means all of the node's
 * addresses, and a wildcard means all of one IP family. The API server accepts any string as `hostIP`, so only the
 * node's own addresses and localhost are honored. Otherwise a pod could intercept other traffic or inject text into the
 * nftables rules.
 */
function hostsOf(hostIP: string, addresses: readonly string[]): readonly string[] {
  if (hostIP === '') return addresses;
  const isAny = hostIP === '0.0.0.0' || hostIP === '::';
  if (isAny) return addresses.filter((address) => ipFamilyOf(address) === ipFamilyOf(hostIP));
  return [...addresses, '127.0.0.1', '::1'].includes(hostIP) ? [hostIP] : [];
}
