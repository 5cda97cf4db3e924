/**
 * Computes the route table from Services and EndpointSlices. The computation is a pure function, so a wrong route can
 * be diagnosed by inspecting the table.
 *
 * New connections go to ready endpoints or, if there are none, to terminating endpoints that are still `serving`. An
 * existing connection stays open while its endpoint shuts down gracefully (`serving`). It is closed when the endpoint
 * is removed, or is `terminating` and not `serving`: a pod that was evicted from a dead node must stop answering, even
 * if its process still runs.
 */
import { isIP } from 'node:net';
import {
  type EndpointSlice,
  type Pod,
  type PortEndpoint,
  type Service,
  type ServicePort,
  type coreV1,
  dockerServiceOptionsOf,
  explainCloudRestriction,
  hasNodePorts,
  isUnproxiedApiService,
  portEndpoints,
  sourceRangesOf,
} from '@flotilla/api';
import { type IpFamily, ipFamilyOf, isLoopbackAddress, memoizedWeakly, shortIpv6 } from '@flotilla/base';
import { servedExternalIps, subsetSlices } from './endpoint-subset.ts';
import { type HostAddresses, hostPortRoutes, nodeNetworkRoutes } from './host-ports.ts';
import { type Endpoint, type Protocol, type Route, type RouteTable, endpointKey, routeKey } from './route.ts';
import { chooseSubstitutePort } from './substitute-port.ts';

/**
 * The machine's addresses on which load balancers and node ports are served in addition to `nodePortAddresses`. Host
 * ports are not served on them.
 */
export interface FurtherAddresses {
  readonly loadBalancers: readonly string[];
  readonly nodePorts: readonly string[];
}

interface ServiceTableInput extends HostAddresses {
  readonly services: readonly Service[];
  readonly slices: readonly EndpointSlice[];
  /** The pods whose host ports are served. */
  readonly pods?: readonly Pod[];
  /** The addresses on which node ports and host ports are served. */
  readonly nodePortAddresses: readonly string[];
  /** The machine's additional addresses on which load balancers and node ports are served. Default: none. */
  readonly furtherAddresses?: FurtherAddresses | undefined;
  /**
   * The node that this proxy runs on, used for traffic policies and topology hints. Undefined for a proxy that serves
   * clients outside the cluster.
   */
  readonly node?: NodePlace | undefined;
  /**
   * True if Services are served on their cluster IPs. A proxy outside the cluster network sets this to false. Default:
   * true.
   */
  readonly clusterAddresses?: boolean;
  /** True to omit the routes for load balancers and node ports. Default: false. */
  readonly clusterOnly?: boolean | undefined;
  /**
   * True if the ports listed in the status of a built-in load balancer are served on the node's addresses. Default:
   * false.
   */
  readonly nodeLoadBalancers?: boolean;
  /**
   * The names and addresses of nodes that do not answer probes. Their endpoints are used only if a Service has no other
   * endpoints.
   */
  readonly suspects?: ReadonlySet<string> | undefined;
  /**
   * Called when the route of an external IP, or of a load balancer on this node, loses its address and port to another
   * route.
   */
  readonly onClash?: (loser: Route, winner: Route) => void;
  /** Called for a Service with so many ports that only some of its endpoints or external IPs are used. */
  readonly onSubset?: (service: Service) => void;
}

const serviceNameLabel = 'kubernetes.io/service-name';

/**
 * Computes the route table. If two Services claim the same address and port, the Service to which that address and port
 * were allocated wins, or else the older Service.
 */
export function serviceTable(input: ServiceTableInput): RouteTable {
  const { services, slices, pods = [] } = input;
  const slicesOf = new Map<string, EndpointSlice[]>();
  for (const slice of slices) {
    const key = serviceKeyOf(slice, slice.metadata.labels?.[serviceNameLabel] ?? '');
    const others = slicesOf.get(key);
    if (others) others.push(slice);
    else slicesOf.set(key, [slice]);
  }
  const node = `${input.node?.name} ${input.node?.zone} ${input.clusterAddresses ?? true} ${input.clusterOnly} ${[...(input.suspects ?? [])].join()}`;
  const routes = new Map<string, Route>();
  const decide = (key: string, winner: Route, loser: Route | undefined): void => {
    routes.set(key, winner);
    if (loser && isYielding(loser) && loser.owner !== winner.owner) input.onClash?.(loser, winner);
  };
  for (const service of services) {
    if (isUnproxiedApiService(service)) continue;
    const own = slicesOf.get(serviceKeyOf(service, service.metadata.name)) ?? [];
    for (const [key, route] of serviceRoutes(input, service, { slices: own, node })) {
      const rival = routes.get(key);
      if (!rival || claimOf(route) < claimOf(rival)) decide(key, route, rival);
      else decide(key, rival, route);
    }
  }
  const fromNodes = input.clusterAddresses === false ? nodeNetworkRoutes(pods) : [];
  for (const route of [...hostPortRoutes(pods, input), ...fromNodes]) {
    const rival = routes.get(routeKey(route));
    if (!rival || isYielding(rival)) decide(routeKey(route), route, rival);
  }
  return routes;
}

function isYielding({ isOnNode, isSelfChosen, isAtFurtherAddress }: Route): boolean {
  return isOnNode === true || isSelfChosen === true || isAtFurtherAddress === true;
}

/**
 * Caches the `namespace/name` key of the Service for each Service and EndpointSlice. Building and hashing thousands of
 * keys would otherwise dominate the time to compute the table.
 */
const serviceKeys = new WeakMap<Service | EndpointSlice, string>();

function serviceKeyOf(object: Service | EndpointSlice, name: string): string {
  let key = serviceKeys.get(object);
  if (key === undefined) serviceKeys.set(object, (key = `${object.metadata.namespace}/${name}`));
  return key;
}

/** A cache entry: the routes last computed for a Service, and the inputs that they were computed from. */
interface Remembered {
  readonly slices: readonly EndpointSlice[];
  readonly nodePortAddresses: readonly string[];
  readonly furtherAddresses: FurtherAddresses | undefined;
  readonly node: string;
  /** The Service's routes, each paired with its route key. */
  readonly routes: readonly (readonly [string, Route])[];
}

/**
 * Caches the routes of each Service, because only a few of thousands of Services change at a time. The cache works by
 * identity, because an informer replaces a changed Service with a new object.
 */
const remembered = new WeakMap<Service, Remembered>();

function serviceRoutes(
  input: ServiceTableInput,
  service: Service,
  { slices, node }: Pick<Remembered, 'slices' | 'node'>,
): Remembered['routes'] {
  const { nodePortAddresses } = input;
  // ClusterIP Services ignore `furtherAddresses`, so that a change of the machine's addresses does not invalidate
  // thousands of cached routes.
  const furtherAddresses = service.spec.type === 'ClusterIP' ? undefined : input.furtherAddresses;
  const known = remembered.get(service);
  const isSame =
    known?.node === node &&
    known.nodePortAddresses === nodePortAddresses &&
    known.furtherAddresses === furtherAddresses &&
    known.slices.length === slices.length &&
    known.slices.every((slice, i) => slice === slices[i]);
  if (known && isSame) return known.routes;
  const used = subsetSlices(service, slices, { nodeName: input.node?.name, suspects: input.suspects });
  const externalIPs = servedExternalIps(service);
  if (used !== slices || externalIPs.length < (service.spec.externalIPs ?? []).length) input.onSubset?.(service);
  const routes = (service.spec.ports ?? [])
    .flatMap((port) =>
      ipFamiliesOf(service).flatMap((family) => routesOf(input, { service, port, slices: used, externalIPs, family })),
    )
    // IPv6 addresses are normalized so that two spellings of one address become one route. The kernel rejects a whole
    // transaction that contains the same address twice.
    .map((route) => (route.host.includes(':') ? { ...route, host: shortIpv6(route.host) } : route))
    .map((route) => [routeKey(route), route] as const);
  remembered.set(service, { slices, nodePortAddresses, furtherAddresses, node, routes });
  return routes;
}

interface PortInput {
  readonly service: Service;
  readonly port: ServicePort;
  readonly slices: readonly EndpointSlice[];
  readonly externalIPs: readonly string[];
  /** The IP family of the endpoints to route to. */
  readonly family: IpFamily;
}

function routesOf(
  {
    nodePortAddresses,
    furtherAddresses,
    node,
    clusterAddresses = true,
    clusterOnly,
    nodeLoadBalancers = false,
    suspects,
  }: ServiceTableInput,
  { service, port, slices, externalIPs, family }: PortInput,
): Route[] {
  const { spec, status } = service;
  const { sessionAffinity, sessionAffinityConfig } = spec;
  const ranges = sourceRangesOf(service);
  const all = portEndpoints({ slices, port, family });
  const affine = sessionAffinity === 'ClientIP';
  const common = {
    protocol: (port.protocol ?? 'TCP') as Protocol,
    owner: service,
    alive: aliveOf(all),
    affinityMs: affine ? (sessionAffinityConfig?.clientIP?.timeoutSeconds ?? 10_800) * 1000 : undefined,
  };
  const standbyFor = (policy: Policy) => (affine ? {} : standbyEndpoints(all, { ...policy, nodePortAddresses }));
  const insidePolicy = { isLocal: spec.internalTrafficPolicy === 'Local', node, suspects };
  const inside = { ...common, kind: 'cluster' as const, endpoints: endpointsOf(all, insidePolicy) };
  const outsidePolicy = { isLocal: spec.externalTrafficPolicy === 'Local', node, suspects };
  const docker = dockerServiceOptionsOf(service);
  const published = docker?.servesUnhealthy ? withUnhealthyAsLastResort(all) : all;
  const outside = {
    ...common,
    kind: 'external' as const,
    ...externalEndpoints(published, outsidePolicy),
    ...standbyFor(outsidePolicy),
  };
  /**
   * Returns true if `host` is routed to the endpoints of `family`. Normally the IP families must match, but a proxy
   * outside the cluster network relays connections in userspace and can use endpoints of the other family.
   */
  const isServed = (host: string): boolean => {
    const families = ipFamiliesOf(service);
    const own = ipFamilyOf(host);
    return family === (clusterAddresses || families.includes(own) ? own : families[0]);
  };
  const isRestricted = explainCloudRestriction(service) !== undefined;
  const isExposedAt = (host: string): boolean => isServed(host) && (!isRestricted || isLoopbackAddress(host));
  const placesWith = (further: readonly string[] = []) => [
    ...nodePortAddresses.filter(isExposedAt).map((host) => ({ host })),
    ...further.filter(isExposedAt).map((host) => ({ host, isAtFurtherAddress: true })),
  ];
  const routes: Route[] = [];
  if (clusterAddresses) {
    for (const host of addressesOf(service).filter(isServed))
      routes.push({ ...inside, ...standbyFor(insidePolicy), host, port: port.port });
  }
  if (clusterAddresses && port === spec.ports?.[0] && docker?.allPorts) {
    const endpoints = endpointsOf(healthiest(all), insidePolicy).map((endpoint) => ({ ...endpoint, port: 0 }));
    for (const host of addressesOf(service).filter(isServed))
      routes.push({ ...inside, protocol: 'ANY', host, port: 0, endpoints });
  }
  if (clusterAddresses) {
    for (const host of externalIPs.filter(isServed))
      routes.push({ ...outside, host, port: port.port, isSelfChosen: true });
  }
  if (clusterOnly === true) return routes;
  if (hasNodePorts(spec) && port.nodePort) {
    for (const place of placesWith(furtherAddresses?.nodePorts))
      routes.push({ ...outside, ...place, port: port.nodePort });
  }
  for (const entry of status?.loadBalancer?.ingress ?? []) {
    const { ip, ipMode } = entry;
    // A load balancer with `ipMode: Proxy` needs no route, because it reaches the Service through its node ports.
    if (ip === undefined || ipMode === 'Proxy' || !isExposedAt(ip)) continue;
    // When several LoadBalancer Services share an address, the status of each lists the ports assigned to it. Other
    // ports are skipped.
    if (entry.ports?.length && !listedPorts(entry).has(`${port.port}/${common.protocol}`)) continue;
    const substitutePort = chooseSubstitutePort(service, port);
    routes.push({
      ...outside,
      host: ip,
      port: port.port,
      ...(substitutePort !== undefined && { substitutePort }),
      ...(ranges.length > 0 && { sourceRanges: ranges }),
    });
  }
  if (nodeLoadBalancers && hasNodeLoadBalancer(service, port)) {
    for (const place of placesWith(furtherAddresses?.loadBalancers)) {
      routes.push({
        ...outside,
        ...place,
        port: port.port,
        isOnNode: true,
        ...(ranges.length > 0 && { sourceRanges: ranges }),
      });
    }
  }
  return routes;
}

function withUnhealthyAsLastResort(all: readonly PortEndpoint[]): readonly PortEndpoint[] {
  return all.some(({ isServing }) => isServing) ? all : all.map((one) => ({ ...one, isReady: !one.isTerminating }));
}

/**
 * Returns the endpoints that are ready, serving and not terminating, or all endpoints if there is no such endpoint.
 * `publishNotReadyAddresses` should keep a single unhealthy replica reachable, but must not send requests to a starting
 * or stopping replica while healthy ones exist.
 */
function healthiest(all: readonly PortEndpoint[]): readonly PortEndpoint[] {
  const healthy = all.filter(({ isReady, isServing, isTerminating }) => isReady && isServing && !isTerminating);
  return healthy.length > 0 ? healthy : all;
}

/**
 * Returns true if the built-in load balancer has assigned this port to the Service. The node serves the port even if
 * the Service's status does not list the node's address, because the control plane may wrongly consider the node
 * unavailable.
 */
function hasNodeLoadBalancer({ spec, status }: Service, { port, protocol = 'TCP' }: ServicePort): boolean {
  const [first] = status?.loadBalancer?.ingress ?? [];
  if (spec.loadBalancerClass !== undefined || first?.ipMode !== 'Proxy') return false;
  return listedPorts(first).has(`${port}/${protocol}`);
}

const listedPorts = memoizedWeakly(
  ({ ports = [] }: coreV1.LoadBalancerIngress) => new Set(ports.map(({ port, protocol }) => `${port}/${protocol}`)),
);

type Policy = Parameters<typeof usableEndpoints>[1];

function endpointsOf(all: readonly PortEndpoint[], policy: Policy): readonly Endpoint[] {
  const { node, suspects } = policy;
  const isTrusted = ({ address, nodeName = '' }: PortEndpoint): boolean =>
    !suspects?.has(nodeName) && !suspects?.has(address);
  const trusted = usableEndpoints(all.filter(isTrusted), policy);
  return (trusted.length > 0 ? trusted : usableEndpoints(all, policy)).map(({ address, port, nodeName }) => {
    const isElsewhere = node !== undefined && nodeName !== undefined && nodeName !== node.name;
    return isElsewhere ? { address, port, isElsewhere } : { address, port };
  });
}

/**
 * Chooses the standby endpoints of a route whose topology hints select a single port of this machine, such as its DNS
 * server or its ingress controller. Those programs stop together with the proxy, which then can't change the route.
 */
function standbyEndpoints(
  all: readonly PortEndpoint[],
  { nodePortAddresses, ...policy }: Policy & Pick<ServiceTableInput, 'nodePortAddresses'>,
): Pick<Route, 'standby'> {
  const isOwn = ({ address }: Endpoint): boolean => nodePortAddresses.includes(address) && !isLoopbackAddress(address);
  if (policy.isLocal || !all.some(isOwn)) return {};
  const preferred = endpointsOf(all, policy);
  const others = all.filter((endpoint) => !isOwn(endpoint));
  const standby = preferred.length === 1 && preferred.every(isOwn) ? endpointsOf(others, policy) : [];
  return standby.length > 0 ? { standby } : {};
}

/**
 * Chooses the endpoints of an external route. With `externalTrafficPolicy: Local`, external clients use only this
 * node's pods, but in-cluster clients may still use endpoints on any node.
 */
function externalEndpoints(
  all: readonly PortEndpoint[],
  policy: Policy,
): Pick<Route, 'endpoints' | 'insideEndpoints' | 'isSilent'> {
  const endpoints = endpointsOf(all, policy);
  if (!policy.isLocal || !policy.node) return { endpoints };
  const insideEndpoints = endpointsOf(all, { ...policy, isLocal: false });
  return { endpoints, insideEndpoints, isSilent: endpoints.length === 0 && insideEndpoints.length > 0 };
}

function aliveOf(all: readonly PortEndpoint[]): ReadonlySet<string> {
  return new Set(
    all.filter(({ isReady, isServing, isTerminating }) => isReady || isServing || !isTerminating).map(endpointKey),
  );
}

/**
 * Returns the cluster IPs of a Service. The list is empty for a headless Service (`None`) and for a Service without a
 * cluster IP.
 */
function addressesOf({ spec: { clusterIP = '', clusterIPs = [clusterIP] } }: Service): readonly string[] {
  return clusterIPs.filter((address) => isIP(address) !== 0);
}

export function ipFamiliesOf({ spec: { ipFamilies = ['IPv4'] } }: Service): readonly IpFamily[] {
  return ipFamilies as readonly IpFamily[];
}

/** Returns a sort key that decides between routes with the same address and port. The route with the lower key wins. */
function claimOf({ owner: { metadata }, isAtFurtherAddress, isSelfChosen, isOnNode }: Route): string {
  const rank = [isAtFurtherAddress, isSelfChosen, isOnNode].map((yields) => (yields === true ? 1 : 0)).join('');
  return `${rank} ${metadata.creationTimestamp ?? ''} ${metadata.uid ?? ''}`;
}

interface NodePlace {
  readonly name: string;
  readonly zone: string | undefined;
}

interface EndpointPolicy {
  /** True if the traffic policy is `Local`, so that only endpoints on this node may be used. */
  readonly isLocal: boolean;
  /** The node that this proxy runs on. Undefined for a proxy outside the cluster, which prefers no node or zone. */
  readonly node: NodePlace | undefined;
  readonly suspects: ReadonlySet<string> | undefined;
}

/** Chooses endpoints by traffic policy and topology hints. Terminating endpoints are used only if none is ready. */
function usableEndpoints(all: readonly PortEndpoint[], { isLocal, node }: EndpointPolicy): readonly PortEndpoint[] {
  const allowed = isLocal && node ? all.filter(({ nodeName }) => nodeName === node.name) : all;
  const ready = allowed.filter(({ isReady }) => isReady);
  if (ready.length === 0) return allowed.filter(({ isServing, isTerminating }) => isServing && isTerminating);
  return isLocal || !node ? ready : nearest(ready, node);
}

/**
 * Filters ready endpoints by their topology hints, first for this node and then for its zone. Hints are used only if
 * every endpoint has them and at least one hint matches, because traffic would otherwise be lost.
 */
function nearest(ready: readonly PortEndpoint[], { name, zone }: NodePlace): readonly PortEndpoint[] {
  const ofNode = ready.filter(({ forNodes }) => forNodes?.includes(name));
  if (ofNode.length > 0 && ready.every(({ forNodes }) => forNodes)) return ofNode;
  const ofZone = ready.filter(({ forZones }) => zone !== undefined && forZones?.includes(zone));
  return ofZone.length > 0 && ready.every(({ forZones }) => forZones) ? ofZone : ready;
}
