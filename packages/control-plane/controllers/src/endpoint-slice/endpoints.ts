/** Endpoints of a service, computed from pods: address, conditions, and the ports that each pod gives to the service's names. */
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

/** Endpoints that share their ports, and so may share a slice. */
export interface EndpointGroup {
  readonly ports: readonly EndpointPort[];
  readonly endpoints: readonly Endpoint[];
}

export interface EndpointInputs {
  readonly service: Service;
  readonly pods: readonly Pod[];
  nodeOf(name: string): Node | undefined;
}

/** Without a selector, the user or another controller writes the endpoints. An ExternalName Service has none. */
export function selectsPods({ spec }: Service): boolean {
  return spec.type !== 'ExternalName' && Object.keys(spec.selector ?? {}).length > 0;
}

/** @returns the groups, by a text that is equal for equal ports. */
export function endpointGroups(inputs: EndpointInputs, family: AddressFamily): ReadonlyMap<string, EndpointGroup> {
  const groups = new Map<string, { readonly ports: readonly EndpointPort[]; readonly endpoints: Endpoint[] }>();
  // Pods differ only in the numbers that they give to named target ports.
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

/** The clients that should prefer an endpoint, by the service's `trafficDistribution`. Each of its values prefers the endpoint's zone. */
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

/** A named target port that the pod does not have is left out. */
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
