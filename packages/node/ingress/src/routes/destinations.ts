/**
 * Finds the endpoints that can currently serve an Ingress backend. Requests are sent directly to the pods, in
 * round-robin order.
 */
import { type BackendProtocol, type EndpointSlice, type Service, type ServicePort, portEndpoints } from '@flotilla/api';
import type { DialTarget } from '@flotilla/base';
import type { Backend } from './table.ts';

export interface ServiceLookup {
  service(namespace: string, name: string): Service | undefined;
  slicesOf(namespace: string, name: string): readonly EndpointSlice[];
  /** Returns the names of the nodes that do not respond to probes. Pods on those nodes are tried last. */
  suspects?(): ReadonlySet<string> | undefined;
}

export interface Destinations {
  /**
   * The endpoints to try first. This list and `suspected` are both empty if the Service does not exist or has no ready
   * endpoint.
   */
  readonly preferred: readonly DialTarget[];
  /** The endpoints on nodes that are suspected to be down. They are tried last. */
  readonly suspected: readonly DialTarget[];
  /**
   * True if the targets are endpoints of a Service. False if the target is the external host of an ExternalName
   * Service.
   */
  readonly areEndpoints: boolean;
  readonly protocol: BackendProtocol;
}

const nowhere: Destinations = { preferred: [], suspected: [], areEndpoints: true, protocol: 'http' };

const appProtocols = new Map<string | undefined, BackendProtocol>([
  ['kubernetes.io/h2c', 'h2c'],
  ['h2c', 'h2c'],
  ['grpc', 'h2c'],
  ['https', 'https'],
  ['kubernetes.io/wss', 'https'],
  ['grpcs', 'h2'],
]);

const protocolOf = (port: ServicePort | undefined): BackendProtocol =>
  appProtocols.get(port?.appProtocol?.toLowerCase()) ?? 'http';

export function resolveDestinations({ namespace, backend }: Backend, lookup: ServiceLookup): Destinations {
  const { name = '', port: wanted = {} } = backend.service ?? {};
  const service = lookup.service(namespace, name);
  const port = service?.spec.ports?.find((one) =>
    wanted.name ? one.name === wanted.name : one.port === wanted.number,
  );
  if (service?.spec.type !== 'ExternalName') return service && port ? endpointsOf(service, port, lookup) : nowhere;
  const { externalName: host = '' } = service.spec;
  const number = port?.port ?? wanted.number ?? 80;
  // If the external name refers to a Service in the same namespace, resolve it here, because the machine's resolver
  // cannot resolve cluster names.
  const [, aliased = '', inNamespace] = /^([^.]+)\.([^.]+)\.svc(?:\.cluster\.local\.?)?$/u.exec(host) ?? [];
  if (inNamespace !== namespace)
    return { preferred: [{ host, port: number }], suspected: [], areEndpoints: false, protocol: protocolOf(port) };
  const own = lookup.service(namespace, aliased);
  const ownPort = own?.spec.ports?.find((one) => one.port === number);
  return own && ownPort
    ? endpointsOf(own, { ...ownPort, appProtocol: port?.appProtocol ?? ownPort.appProtocol }, lookup)
    : nowhere;
}

function endpointsOf(service: Service, port: ServicePort, lookup: ServiceLookup): Destinations {
  const { namespace = '', name } = service.metadata;
  const family = service.spec.ipFamilies?.includes('IPv4') === false ? 'IPv6' : 'IPv4';
  const all = portEndpoints({ slices: lookup.slicesOf(namespace, name), port, family });
  const ready = all.filter(({ isReady }) => isReady);
  const usable = ready.length > 0 ? ready : all.filter(({ isServing }) => isServing);
  const suspects = lookup.suspects?.() ?? new Set();
  const targetsWhere = ({ isSuspected }: { readonly isSuspected: boolean }): readonly DialTarget[] =>
    usable
      .filter(({ nodeName = '' }) => suspects.has(nodeName) === isSuspected)
      .map(({ address, port: number }) => ({ host: address, port: number }));
  return {
    preferred: targetsWhere({ isSuspected: false }),
    suspected: targetsWhere({ isSuspected: true }),
    areEndpoints: true,
    protocol: protocolOf(port),
  };
}
