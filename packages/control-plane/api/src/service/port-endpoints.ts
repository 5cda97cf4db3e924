/**
 * Collects the endpoints of a Service port from the Service's EndpointSlices, with the conditions and hints that
 * determine which endpoints receive traffic.
 */
import { memoizedWeakly, shortIpv6 } from '@flotilla/base';
import type { EndpointSlice, ServicePort } from '../object.ts';
import { byPortKey, portKey } from './named-ports.ts';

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
  /** The EndpointSlices of the Service. */
  readonly slices: readonly EndpointSlice[];
  readonly port: Pick<ServicePort, 'name' | 'protocol'>;
  readonly family: 'IPv4' | 'IPv6';
}

/**
 * Returns the endpoints of a Service port, with IPv6 addresses in canonical form. Duplicates are removed, and a ready
 * endpoint is preferred over an unready duplicate.
 */
export function portEndpoints({ slices, port, family }: PortEndpointsInput): readonly PortEndpoint[] {
  const { name = '', protocol = 'TCP' } = port;
  const found = new Map<string, PortEndpoint>();
  for (const slice of slices) {
    const { addressType, endpoints } = slice;
    const match = portsOfSlice(slice).get(portKey({ name, protocol }));
    if (match?.port === undefined || addressType !== family) continue;
    // Out-of-range ports are skipped here because the API server, like Kubernetes, accepts any port number in an
    // EndpointSlice.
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

/** A slice is searched once for each port of a Service, and both may have thousands of ports. */
const portsOfSlice = memoizedWeakly(({ ports }: EndpointSlice) => byPortKey(ports ?? []));
