/**
 * Derives the URLs of Services and Ingresses from their status. The functions are pure and the file imports only types,
 * so it can run in a browser.
 */
import type { QualifiedName } from './metadata-keys.ts';
import type { Ingress, Service, ServicePort } from './object.ts';

/**
 * The condition that a local cluster sets on a Service that it exposes on the local machine. The message lists the
 * Service's URLs, separated by spaces.
 */
export const servedCondition = 'flotilla.dev/Served' satisfies QualifiedName;
/** The Kubernetes condition type that reports LoadBalancer ports which cannot be served. */
export const portsErrorCondition = 'LoadBalancerPortsError';

/**
 * Returns the URLs at which clients outside the cluster can reach a Service, for each port. The list is empty until the
 * Service has an external address.
 */
export function serviceUrls(service: Service): readonly string[] {
  const served = messageOf(service, servedCondition);
  if (served !== undefined) return served.split(' ').filter((url) => /^(https?|udp):\/\//u.test(url));
  const hosts = (service.status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => ip ?? hostname ?? []);
  // A loopback address gives no URL until the local cluster sets the condition `flotilla.dev/Served` on the Service.
  // Until then, the port may be remapped or belong to another program.
  if (hosts.some((host) => host.startsWith('127.'))) return [];
  const ports = (service.spec.ports ?? []).filter(({ protocol }) => protocol !== 'SCTP');
  return ports.flatMap((port) => hosts.map((host) => portUrl(port, { host, port: port.port })));
}

/**
 * Returns the message that explains why a port of the Service cannot be served, or undefined if there is no such
 * problem.
 */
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

/**
 * Returns the URL of a Service port that is exposed at the given host and port. The scheme is guessed from the port's
 * protocol, number and name.
 */
export function portUrl({ protocol, port, name }: ServicePort, place: Place): string {
  if (protocol === 'UDP') return `udp://${joinHostPort(place)}`;
  return `${port === 443 || port === 8443 || name === 'https' ? 'https' : 'http'}://${joinHostPort(place)}/`;
}

/** Formats an address as `host:port`, with an IPv6 address in brackets. */
export function joinHostPort({ host, port }: { readonly host: string; readonly port: number }): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/**
 * Returns a URL for each host and path of an Ingress, or an empty list until a controller serves the Ingress. In a
 * local cluster, the URLs need no DNS record or trusted certificate: the host `shop.example` becomes
 * `http://shop.example.localhost:PORT/`.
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
      ? `https://${joinHostPort({ host, port: first.ports?.[1]?.port ?? 443 })}`
      : `http://${joinHostPort({ host, port: first.ports?.[0]?.port ?? 80 })}`;
  };
  const urls = (spec.rules ?? []).flatMap(({ host = '', http }) =>
    (http?.paths ?? [{ path: '/' }]).map(({ path = '' }) => originOf(host) + (path || '/')),
  );
  return urls.length > 0 ? [...new Set(urls)] : [`${originOf('')}/`];
}
