/** Finds the endpoints that can serve a backend now. Requests go straight to the pods, in turn. */
import { type EndpointSlice, type Service, portEndpoints } from '@flotilla/api';
import type { DialTarget } from '@flotilla/base';
import type { Backend } from './table.ts';

export interface ServiceLookup {
  service(namespace: string, name: string): Service | undefined;
  slicesOf(namespace: string, name: string): readonly EndpointSlice[];
  /** Names of the nodes that do not answer. Their pods are tried last. */
  suspects?(): ReadonlySet<string> | undefined;
}

/** All endpoints in the order to try them; empty when the service does not exist or no endpoint is ready. */
export function destinationsOf(
  { namespace, backend }: Backend,
  lookup: ServiceLookup,
  turn: number,
): readonly DialTarget[] {
  const { name = '', port: wanted = {} } = backend.service ?? {};
  const service = lookup.service(namespace, name);
  const port = service?.spec.ports?.find((one) =>
    wanted.name ? one.name === wanted.name : one.port === wanted.number,
  );
  if (service?.spec.type === 'ExternalName') {
    const { externalName: host = '' } = service.spec;
    return [{ host, port: port?.port ?? wanted.number ?? 80 }];
  }
  if (!port) return [];
  const family = service?.spec.ipFamilies?.includes('IPv4') === false ? 'IPv6' : 'IPv4';
  const all = portEndpoints({ slices: lookup.slicesOf(namespace, name), port, family });
  const ready = all.filter(({ isReady }) => isReady);
  const usable = ready.length > 0 ? ready : all.filter(({ isServing }) => isServing);
  const suspected = usable.filter(({ nodeName = '' }) => lookup.suspects?.()?.has(nodeName));
  const trusted = usable.filter((endpoint) => !suspected.includes(endpoint));
  return [...rotated(trusted, turn), ...rotated(suspected, turn)].map(({ address, port: number }) => ({
    host: address,
    port: number,
  }));
}

function rotated<T>(items: readonly T[], turn: number): readonly T[] {
  const start = items.length === 0 ? 0 : turn % items.length;
  return [...items.slice(start), ...items.slice(0, start)];
}
