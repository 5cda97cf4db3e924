/**
 * Computes the endpoints of a Service from its pods: each pod's address, its conditions, and the port numbers to which
 * the Service's target ports resolve on that pod.
 */
import {
  type Endpoint,
  type EndpointPort,
  type Node,
  type Pod,
  type Service,
  type ServicePort,
  heldAddresses,
  isReady,
  isTerminating,
  namedPort,
} from '@flotilla/api';

export type AddressFamily = 'IPv4' | 'IPv6';

/** A group of endpoints that have the same ports, and can therefore be in the same EndpointSlice. */
export interface EndpointGroup {
  readonly ports: readonly EndpointPort[];
  readonly endpoints: readonly Endpoint[];
}

export interface EndpointInputs {
  readonly service: Service;
  readonly pods: readonly Pod[];
  nodeOf(name: string): Node | undefined;
}

/**
 * Returns true if the Service's endpoints come from a pod selector. Without a selector, the user or another controller
 * writes the endpoints. An ExternalName Service has no endpoints.
 */
export function selectsPods({ spec }: Service): boolean {
  return spec.type !== 'ExternalName' && Object.keys(spec.selector ?? {}).length > 0;
}

/**
 * Computes the Service's endpoints of one address family and groups them by their ports.
 * @returns the groups, keyed by a string that is the same for pods with the same port numbers
 */
export function endpointGroups(inputs: EndpointInputs, family: AddressFamily): ReadonlyMap<string, EndpointGroup> {
  const groups = new Map<string, { readonly ports: readonly EndpointPort[]; readonly endpoints: Endpoint[] }>();
  // Only named target ports can resolve to different numbers on different pods, so only these ports determine a pod's
  // group.
  const named = (inputs.service.spec.ports ?? []).filter(({ targetPort }) => typeof targetPort === 'string');
  for (const pod of inputs.pods) {
    const address = addressOf(pod, family);
    if (address === undefined || heldAddresses(pod).length === 0) continue;
    const key = named.map((port) => targetPortOf(port, pod)).join();
    const group = groups.get(key) ?? { ports: portsOf(inputs.service, pod), endpoints: [] };
    groups.set(key, group);
    group.endpoints.push(endpointOf(inputs, pod, address));
  }
  return groups;
}

function addressOf({ status }: Pod, family: AddressFamily): string | undefined {
  const addresses = status?.podIPs?.map(({ ip }) => ip) ?? [status?.podIP];
  return addresses.find((address) => address !== undefined && address.includes(':') === (family === 'IPv6'));
}

function endpointOf({ service, nodeOf }: EndpointInputs, pod: Pod, address: string): Endpoint {
  const { name, namespace, uid } = pod.metadata;
  const { nodeName, hostname, subdomain } = pod.spec;
  const serving = isReady(pod);
  const terminating = isTerminating(pod);
  const ready = service.spec.publishNotReadyAddresses === true || (serving && !terminating);
  const zone = nodeName === undefined ? undefined : nodeOf(nodeName)?.metadata.labels?.['topology.kubernetes.io/zone'];
  const hints = ready ? hintsOf(service, { zone, nodeName }) : {};
  return {
    addresses: [address],
    conditions: { ready, serving, terminating },
    targetRef: { kind: 'Pod', namespace, name, uid },
    ...(nodeName !== undefined && { nodeName }),
    ...(zone !== undefined && { zone }),
    ...(Object.keys(hints).length > 0 && { hints }),
    ...(hostname !== undefined && subdomain === service.metadata.name && { hostname }),
  };
}

/**
 * Returns the topology hints of an endpoint, according to the Service's `trafficDistribution`. Every value of that
 * field gives a zone hint, and `PreferSameNode` also gives a node hint.
 */
function hintsOf(
  { spec }: Service,
  { zone, nodeName }: Pick<Endpoint, 'zone' | 'nodeName'>,
): NonNullable<Endpoint['hints']> {
  if (spec.trafficDistribution === undefined) return {};
  return {
    ...(zone && { forZones: [{ name: zone }] }),
    ...(nodeName && spec.trafficDistribution === 'PreferSameNode' && { forNodes: [{ name: nodeName }] }),
  };
}

/**
 * Resolves the Service's ports to the port numbers of one pod. A named target port that the pod does not define is
 * omitted.
 */
function portsOf({ spec }: Service, pod: Pod): readonly EndpointPort[] {
  return (spec.ports ?? []).flatMap((servicePort) => {
    const port = targetPortOf(servicePort, pod);
    if (port === undefined) return [];
    const { name = '', protocol = 'TCP', appProtocol } = servicePort;
    return [{ name, port, protocol, ...(appProtocol !== undefined && { appProtocol }) }];
  });
}

function targetPortOf({ targetPort, port, protocol = 'TCP' }: ServicePort, pod: Pod): number | undefined {
  if (targetPort === undefined || targetPort === 0 || targetPort === '') return port;
  if (typeof targetPort === 'number') return targetPort;
  return namedPort(pod, { name: targetPort, protocol });
}
