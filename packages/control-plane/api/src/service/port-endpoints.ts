/** The endpoints of a service's port, with all facts that decide which of them gets a connection. They come from the service's slices. */
import { memoizedWeakly, shortIpv6 } from '@flotilla/base';
import type { EndpointSlice, Pod, PodSpec, ServicePort } from '../object.ts';

export interface PortEndpoint {
  readonly address: string;
  readonly port: number;
  /** Whether the endpoint may get new connections. */
  readonly isReady: boolean;
  /** Whether the endpoint is serving, which a terminating one may still be. */
  readonly isServing: boolean;
  readonly isTerminating: boolean;
  readonly nodeName: string | undefined;
  /** Topology hints; undefined if there are none. */
  readonly forZones: readonly string[] | undefined;
  readonly forNodes: readonly string[] | undefined;
}

export interface PortEndpointsInput {
  /** The slices of the service. */
  readonly slices: readonly EndpointSlice[];
  readonly port: Pick<ServicePort, 'name' | 'protocol'>;
  readonly family: 'IPv4' | 'IPv6';
}

/** The deduplicated endpoints of a Service port, with canonical IPv6 addresses. Among duplicates, a ready one wins. */
export function portEndpoints({ slices, port, family }: PortEndpointsInput): readonly PortEndpoint[] {
  const { name = '', protocol = 'TCP' } = port;
  const found = new Map<string, PortEndpoint>();
  for (const slice of slices) {
    const { addressType, endpoints } = slice;
    const match = portsOfSlice(slice).get(portKey({ name, protocol }));
    if (match?.port === undefined || addressType !== family) continue;
    // The API server takes any number as the port of a slice, as Kubernetes does.
    if (match.port < 1 || match.port > 65_535) continue;
    for (const { addresses, conditions = {}, nodeName, hints } of endpoints) {
      const [written] = addresses;
      if (written === undefined) continue;
      const address = family === 'IPv6' ? shortIpv6(written) : written;
      const isReady = conditions.ready !== false;
      const key = `${address} ${match.port}`;
      if (found.get(key)?.isReady === true && !isReady) continue;
      found.set(key, {
        address,
        port: match.port,
        isReady,
        isServing: conditions.serving ?? isReady,
        isTerminating: conditions.terminating === true,
        nodeName,
        forZones: hints?.forZones?.map((zone) => zone.name),
        forNodes: hints?.forNodes?.map((node) => node.name),
      });
    }
  }
  return [...found.values()];
}

/** Resolves a named port of a container or sidecar, like Kubernetes' `FindPort`. */
export function namedPort(
  { spec }: Pod,
  wanted: { readonly name: string; readonly protocol: string },
): number | undefined {
  return portsOfPod(spec).get(portKey(wanted))?.containerPort;
}

interface NamedPort {
  readonly name?: string | undefined;
  readonly protocol?: string | undefined;
}

const portKey = ({ name = '', protocol = 'TCP' }: NamedPort): string => `${name}/${protocol}`;

/** Among ports with the same name and protocol, the first one wins. */
function byPortKey<T extends NamedPort>(ports: readonly T[]): ReadonlyMap<string, T> {
  return new Map(ports.map((port) => [portKey(port), port] as const).reverse());
}

// A slice or a pod is asked once for each port of a Service, and all of them may have thousands.
const portsOfSlice = memoizedWeakly(({ ports }: EndpointSlice) => byPortKey(ports ?? []));
const portsOfPod = memoizedWeakly(({ containers, initContainers = [] }: PodSpec) => {
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always');
  return byPortKey([...containers, ...sidecars].flatMap(({ ports = [] }) => ports.filter(({ name }) => name)));
});
