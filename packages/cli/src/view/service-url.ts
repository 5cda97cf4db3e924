/** `flotilla url SERVICE`, and the addresses that `up` prints: where a service answers on this machine. */
import type { Service, ServicePort } from '@flotilla/api';
import { type DialTarget, OperatingError, dialTcp, systemClock } from '@flotilla/base';
import { isPortRefused, substitutePortOf } from '@flotilla/proxy';
import { type KubeConnection, successful } from '@flotilla/sdk';

interface ServiceName {
  readonly namespace: string;
  readonly name: string;
}

/** An address that does not answer within this time is not served on this machine. */
const timeoutMs = 2000;

/** A line for each port that answers. @throws OperatingError `NOT_SERVED_HERE` with what would help */
export async function serviceUrls(connection: KubeConnection, { namespace, name }: ServiceName): Promise<string> {
  const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/services/${encodeURIComponent(name)}`;
  const service = successful(await connection.send({ method: 'GET', path })) as unknown as Service;
  const ports = (service.spec.ports ?? []).filter(({ protocol = 'TCP' }) => protocol === 'TCP');
  const found = await Promise.all(ports.map(async (port) => firstThatAnswers(await placesOf(service, port))));
  const urls = found.flatMap((place, i) => (place ? [urlOf(place, ports[i])] : []));
  if (urls.length > 0) return urls.join('\n');
  const way = service.spec.type === 'LoadBalancer' ? 'does it have a ready pod?' : 'give it `type: LoadBalancer`';
  throw new OperatingError('NOT_SERVED_HERE', `service ${name} does not answer on this machine: ${way}`);
}

/** The addresses at which a proxy with the rights of this process serves the ports of a load balancer. */
export async function balancerUrls(service: Service): Promise<readonly string[]> {
  const ports = (service.spec.ports ?? []).filter(({ protocol }) => protocol !== 'SCTP');
  const urls = ports.map(async (wanted) => {
    const port = (await isPortRefused(wanted.port)) ? substitutePortOf(service, wanted) : wanted.port;
    return port === undefined ? [] : balancerAddresses(service).map((host) => urlOf({ host, port }, wanted));
  });
  return (await Promise.all(urls)).flat();
}

function balancerAddresses({ status }: Service): readonly string[] {
  return (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []);
}

/** The likeliest place comes first: another server of this machine may listen at port 80 or 8080 of all addresses. */
async function placesOf(service: Service, wanted: ServicePort): Promise<DialTarget[]> {
  const { spec } = service;
  const { port, nodePort } = wanted;
  const substitute = substitutePortOf(service, wanted) ?? [];
  const ports = ((await isPortRefused(port)) ? [substitute, port] : [port, substitute]).flat();
  const balanced = balancerAddresses(service).flatMap((host) => ports.map((one) => ({ host, port: one })));
  // Cluster IPs are addresses of this machine only where they are loopback addresses.
  const clusterIp = spec.clusterIP?.startsWith('127.') ? [{ host: spec.clusterIP, port }] : [];
  return [...balanced, ...clusterIp, ...(nodePort === undefined ? [] : [{ host: '127.0.0.1', port: nodePort }])];
}

async function firstThatAnswers(places: readonly DialTarget[]): Promise<DialTarget | undefined> {
  for (const place of places) {
    const over = new AbortController();
    const timer = systemClock.after(timeoutMs, () => over.abort());
    const socket = await dialTcp(place, { signal: over.signal }).catch(() => undefined);
    timer.cancel();
    socket?.destroy();
    if (socket) return place;
  }
  return undefined;
}

function urlOf({ host, port }: DialTarget, wanted: ServicePort | undefined): string {
  const place = `${host.includes(':') ? `[${host}]` : host}:${port}`;
  if (wanted?.protocol === 'UDP') return `udp://${place}`;
  const secure = wanted?.port === 443 || wanted?.port === 8443 || wanted?.name === 'https';
  return `${secure ? 'https' : 'http'}://${place}/`;
}
