/**
 * Implements `flotilla url`, which prints the URLs at which Services and Ingresses can be reached from this machine.
 */
import type { Event, Ingress, KubeObject, Service } from '@flotilla/api';
import { ingressUrls, portUrl, serviceProblem, serviceUrls } from '@flotilla/api/urls';
import { OperatingError, errorCodeOf, dialTcp, errorMessageOf, poll, systemClock, timeoutSignal } from '@flotilla/base';
import { type ApiClient, unlessForbidden } from '@flotilla/api-client';
import { ingressLine, serviceLine } from '../view/urls.ts';

/**
 * The connection timeout for checking a URL. An address that does not accept a connection within this time is
 * considered unreachable from this machine.
 */
const dialTimeoutMs = 2000;
/** How long to wait for a newly created Service or Ingress to get an address. */
const addressTimeoutMs = 5000;
const pollMs = 100;
const controllerHint = 'does its controller run (`flotilla addons list`)?';

interface Scope {
  readonly client: ApiClient;
  readonly namespace: string;
}

type Finding = { readonly urls: readonly string[] } | { readonly problem: string; readonly isPending?: boolean };

/**
 * Returns one line for each Ingress and Service in the namespace that has a URL.
 * @throws OperatingError `NOT_SERVED_HERE` if none has a URL
 */
export async function allUrls(scope: Scope): Promise<string> {
  const ingresses = await list<Ingress>(scope, 'ingresses');
  const lines = [
    ...(await Promise.all(ingresses.map((one) => checkedLine(scope, one)))).flatMap((line) => line ?? []),
    ...(await list<Service>(scope, 'services')).flatMap((one) => serviceLine(one) ?? []),
  ];
  if (lines.length > 0) return lines.join('\n');
  const message = `nothing in namespace ${scope.namespace} has a URL: create an Ingress, or a Service of type LoadBalancer`;
  throw new OperatingError('NOT_SERVED_HERE', message);
}

/**
 * Returns an Ingress's line of output, with a note if its URLs do not accept connections. The check is needed because
 * an Ingress keeps its status after its controller has stopped, for example when the add-on is disabled.
 */
async function checkedLine(scope: Scope, stored: Ingress): Promise<string | undefined> {
  const { ingress, hint = controllerHint } = await withBalancerPorts(scope, stored);
  const { urls, failure } = await answering(ingressUrls(ingress));
  if (urls.length > 0 || failure === '') return ingressLine(ingress);
  return ingressLine(ingress, `no answer${failure}: ${hint}`);
}

/**
 * Adds the actual HTTP and HTTPS ports to the status of an Ingress that a third-party controller, such as Traefik,
 * serves. Such a controller publishes only the address of its LoadBalancer Service, but a local cluster may expose that
 * Service on ports other than 80 and 443. `hint` tells the user how to reach the controller. Any other Ingress is
 * returned unchanged.
 */
async function withBalancerPorts({ client }: Scope, ingress: Ingress): Promise<{ ingress: Ingress; hint?: string }> {
  const [entry] = ingress.status?.loadBalancer?.ingress ?? [];
  const ip = entry?.ip;
  if (ip?.startsWith('127.') !== true || entry?.ports !== undefined) return { ingress };
  // If the user may not list Services in all namespaces, use the Ingress's status unchanged.
  const services = (await unlessForbidden(list<Service>({ client, namespace: '' }, 'services'))) ?? [];
  const served = services
    .filter(({ spec }) => spec.ports?.some(({ port }) => port === 80))
    .flatMap((service) => serviceUrls(service).map((url) => new URL(url)))
    .filter(({ hostname }) => hostname === ip);
  const [http, https] = ['http:', 'https:'].map((scheme) => served.find(({ protocol }) => protocol === scheme));
  if (!http) return { ingress };
  const ports = [Number(http.port) || 80, Number(https?.port) || 443].map((port) => ({
    port,
    protocol: 'TCP' as const,
  }));
  return {
    ingress: { ...ingress, status: { loadBalancer: { ingress: [{ ip, ports }] } } },
    hint: `the Service of its controller is at ${http.href}; does the host resolve to ${ip}?`,
  };
}

/**
 * Returns the reachable URLs of one Service or Ingress, with one line per Service port or Ingress path.
 * @param target `service/NAME`, `ingress/NAME`, or a bare name. For a bare name, a LoadBalancer or NodePort Service
 *   takes precedence over an Ingress.
 * @throws OperatingError `NOT_SERVED_HERE` with advice, if no URL is reachable
 * @throws OperatingError `INVALID_OPTIONS` if `target` is malformed
 */
export function formatServiceUrls(scope: Scope, target: string): Promise<string> {
  const deadlineMs = systemClock.monotonicMs() + addressTimeoutMs;
  const look = async (): Promise<string | undefined> => {
    const found = await find(scope, target);
    if ('urls' in found) return found.urls.join('\n');
    if (found.isPending !== true || systemClock.monotonicMs() > deadlineMs)
      throw new OperatingError('NOT_SERVED_HERE', found.problem);
    return undefined;
  };
  return poll(look, { clock: systemClock, interval: pollMs });
}

async function find(scope: Scope, target: string): Promise<Finding> {
  const [, asService, asIngress, name] =
    /^(?:(svc|services?)\/|(ing|ingress|ingresses)\/)?([\w.-]+)$/u.exec(target) ?? [];
  if (name === undefined)
    throw new OperatingError('INVALID_OPTIONS', `"${target}" is not NAME, service/NAME or ingress/NAME`);
  const [service] = asIngress ? [] : await list<Service>(scope, 'services', `metadata.name=${name}`);
  const isExposed = service?.spec.type === 'LoadBalancer' || service?.spec.type === 'NodePort';
  const [ingress] = asService || isExposed ? [] : await list<Ingress>(scope, 'ingresses', `metadata.name=${name}`);
  if (ingress) return ofIngress(scope, ingress);
  if (service) return ofService(scope, service);
  return {
    problem: `${asService ?? asIngress ?? 'service or ingress'} "${name}" not found in namespace ${scope.namespace}`,
  };
}

async function ofService(scope: Scope, service: Service): Promise<Finding> {
  const [published, problem] = [serviceUrls(service), serviceProblem(service)];
  const { urls, failure } = await answering(
    published.length > 0 || problem !== undefined ? published : unpublishedUrls(service),
  );
  // Keep only the first URL for each port, because scripts expect one URL per port even if the Service has several
  // addresses.
  const ports = urls.map((url) => new URL(url).port);
  if (urls.length > 0) return { urls: urls.filter((_, i) => ports.indexOf(ports[i] ?? '') === i) };
  const silent = `service ${service.metadata.name} does not answer on this machine`;
  if (problem !== undefined) return { problem: `${silent}: ${problem}` };
  if (published.length > 0) return { problem: `${silent}${failure}: does it have a TCP port and a ready pod?` };
  if (service.spec.type !== 'LoadBalancer')
    return { problem: `${silent}: give it \`type: LoadBalancer\`, or an Ingress` };
  return { problem: `${silent}: ${(await lastWarning(scope, service)) ?? 'it has no address'}`, isPending: true };
}

/**
 * Returns candidate URLs for a Service that is not a LoadBalancer. A cluster IP is reachable from this machine if it is
 * a loopback address. Otherwise the node port is tried on 127.0.0.1, where only a local cluster publishes it.
 */
function unpublishedUrls({ spec: { type, clusterIP = '', ports = [] } }: Service): readonly string[] {
  if (type === 'LoadBalancer') return [];
  return ports.flatMap((port) => {
    if (clusterIP.startsWith('127.')) return portUrl(port, { host: clusterIP, port: port.port });
    return port.nodePort === undefined ? [] : portUrl(port, { host: '127.0.0.1', port: port.nodePort });
  });
}

async function ofIngress(scope: Scope, stored: Ingress): Promise<Finding> {
  const { ingress, hint } = await withBalancerPorts(scope, stored);
  const published = ingressUrls(ingress);
  const { urls, failure } = await answering(published);
  if (urls.length > 0) return { urls: urls.map((url) => new URL(url).href) };
  const [first] = ingress.status?.loadBalancer?.ingress ?? [];
  const where = first ? `does not answer at ${published[0]}${failure}` : 'has no address';
  const resolves = first?.ip && !first.ip.startsWith('127.') ? `does its host resolve to ${first.ip}, and ` : '';
  const why = (await lastWarning(scope, ingress)) ?? hint ?? resolves + controllerHint;
  return { problem: `ingress ${ingress.metadata.name} ${where}: ${why}`, isPending: !first };
}

/**
 * Returns the URLs that accept a TCP connection. `failure` is the first connection error, formatted as ` (REASON)`, or
 * empty if there was none.
 */
async function answering(urls: readonly string[]): Promise<{ urls: readonly string[]; failure: string }> {
  const tried = urls.map(async (url) => {
    const { protocol, hostname, port } = new URL(url);
    if (protocol === 'udp:') return [];
    // Connect to 127.0.0.1 for `*.localhost` names, as browsers and curl do, because the system's resolver may not
    // resolve them.
    const host = /(^|\.)localhost$/u.test(hostname) ? '127.0.0.1' : hostname.replace(/[[\]]/gu, '');
    const place = { host, port: Number(port) || (protocol === 'https:' ? 443 : 80) };
    (await dialTcp(place, { signal: timeoutSignal(dialTimeoutMs) })).destroy();
    return [url];
  });
  const results = await Promise.allSettled(tried);
  const failed = results.find((result) => result.status === 'rejected');
  return {
    urls: results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])),
    failure: failed ? ` (${errorCodeOf(failed.reason) ?? errorMessageOf(failed.reason)})` : '',
  };
}

async function lastWarning(scope: Scope, { metadata }: KubeObject): Promise<string | undefined> {
  const selector = `involvedObject.uid=${metadata.uid},type=Warning,reason!=AnnotationsIgnored`;
  const warnings = await list<Event>(scope, 'events', selector);
  return warnings.toSorted((a, b) => (a.lastTimestamp ?? '').localeCompare(b.lastTimestamp ?? '')).at(-1)?.message;
}

/** Names the resource by a string, because the definitions of the kinds would slow down the command's start. */
async function list<T extends KubeObject>(
  { client, namespace }: Scope,
  resource: 'services' | 'ingresses' | 'events',
  fieldSelector = '',
): Promise<readonly T[]> {
  const ref = { group: resource === 'ingresses' ? 'networking.k8s.io' : '', version: 'v1', resource, namespace };
  return (await client.transport.list(ref, { fieldSelector })).items as readonly T[];
}
