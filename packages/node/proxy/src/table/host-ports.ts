/** The ports of their nodes that pods ask for (`hostPort`). */
import { type Pod, isFinished, isReady, isTerminating } from '@flotilla/api';
import { ipFamilyOf } from '@flotilla/base';
import { type Endpoint, type Protocol, type Route, endpointKey, routeKey } from './route.ts';
import { chooseSubstitutePort } from './substitute-port.ts';

/**
 * Pods of different nodes may hold the same port, and the machine around the nodes has one address for all of them. Its route leads to the
 * pods that are ready, or to all of them if none is.
 * @param addresses those of the node, for ports that name none.
 */
export function hostPortRoutes(pods: readonly Pod[], addresses: readonly string[]): readonly Route[] {
  const all = joined(routesOf(pods, addresses));
  const ready = joined(routesOf(pods.filter(isServing), addresses));
  return [...all].map(([key, route]) => ({ ...route, endpoints: (ready.get(key) ?? route).endpoints }));
}

/**
 * The routes of a proxy outside the cluster's network to pods in the network of their node, for the ports that they ask for at 127.0.0.1.
 * A Service could not publish those ports: the node's own proxy would hold them, and the pod could not listen.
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

/** One route for each address and port. */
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
    // Pods in the network of their node have its ports anyway.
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
 * The addresses that `hostIP` means, which may stand for all of the node, or all of one family. The API server takes any text there. So
 * only the node's own addresses count: a pod must not catch the traffic of others, nor write into the rules of nftables.
 */
function hostsOf(hostIP: string, addresses: readonly string[]): readonly string[] {
  if (hostIP === '') return addresses;
  const isAny = hostIP === '0.0.0.0' || hostIP === '::';
  if (isAny) return addresses.filter((address) => ipFamilyOf(address) === ipFamilyOf(hostIP));
  return [...addresses, '127.0.0.1', '::1'].includes(hostIP) ? [hostIP] : [];
}
