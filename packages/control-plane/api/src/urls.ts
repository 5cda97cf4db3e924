/** The URLs of Services and Ingresses, read from their status. Pure, and imports only types, so a browser can use it. */
import type { Ingress, Service, ServicePort } from './object.ts';

/** A local cluster sets this condition on the Services that it serves on its machine. The message is their URLs, separated by spaces. */
export const servedCondition = 'flotilla.dev/Served';
/** Kubernetes' condition for ports that can't be served. */
export const portsErrorCondition = 'LoadBalancerPortsError';

/** The URLs at which clients outside of the cluster reach a Service, port by port. Empty while it has none. */
export function serviceUrls(service: Service): readonly string[] {
  const served = messageOf(service, servedCondition);
  if (served !== undefined) return served.split(' ').filter((url) => /^(https?|udp):\/\//u.test(url));
  const hosts = (service.status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => ip ?? hostname ?? []);
  // Until the condition says so, a local port may be moved, or belong to another program.
  if (hosts.some((host) => host.startsWith('127.'))) return [];
  const ports = (service.spec.ports ?? []).filter(({ protocol }) => protocol !== 'SCTP');
  return ports.flatMap((port) => hosts.map((host) => portUrl(port, { host, port: port.port })));
}

/** Says why an address of the Service can't be served. Undefined if there is no such problem. */
export function serviceProblem(service: Service): string | undefined {
  return messageOf(service, portsErrorCondition);
}

function messageOf({ status }: Service, type: string): string | undefined {
  return status?.conditions?.find((one) => one.type === type && one.status === 'True')?.message;
}

interface Place {
  readonly host: string;
  readonly port: number;
}

/** The URL of a Service's port that is served at this place. The scheme is a guess. */
export function portUrl({ protocol, port, name }: ServicePort, place: Place): string {
  if (protocol === 'UDP') return `udp://${authorityOf(place)}`;
  return `${port === 443 || port === 8443 || name === 'https' ? 'https' : 'http'}://${authorityOf(place)}/`;
}

function authorityOf({ host, port }: Place): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/**
 * A URL for each host and path of an Ingress. Empty while no controller serves it. In a local cluster these need no DNS
 * record and no trusted certificate: the host `shop.example` becomes `http://shop.example.localhost:PORT/`.
 */
export function ingressUrls({ spec, status }: Ingress): readonly string[] {
  const entries = status?.loadBalancer?.ingress ?? [];
  const [first] = entries;
  if (!first) return [];
  const local = entries.find(({ hostname }) => hostname === 'localhost');
  const tlsHosts = new Set(spec.tls?.flatMap(({ hosts = [] }) => hosts));
  const originOf = (ruleHost: string): string => {
    const host = ruleHost.replace('*', 'any') || (first.ip ?? first.hostname ?? '');
    if (local && ruleHost !== '')
      return `http://${/(^|\.)localhost$/u.test(host) ? host : `${host}.localhost`}:${local.ports?.[0]?.port ?? 80}`;
    return tlsHosts.has(ruleHost)
      ? `https://${authorityOf({ host, port: first.ports?.[1]?.port ?? 443 })}`
      : `http://${authorityOf({ host, port: first.ports?.[0]?.port ?? 80 })}`;
  };
  const urls = (spec.rules ?? []).flatMap(({ host = '', http }) =>
    (http?.paths ?? [{ path: '/' }]).map(({ path = '' }) => originOf(host) + (path || '/')),
  );
  return urls.length > 0 ? [...new Set(urls)] : [`${originOf('')}/`];
}
