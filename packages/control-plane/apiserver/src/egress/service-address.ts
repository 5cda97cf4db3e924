/**
 * Resolves a Service to the address of one of its ready endpoints, so that the API server does not depend on a service
 * proxy.
 */
import { type Kind, type KubeObject, endpointSlices, services } from '@flotilla/api';
import { type DialTarget, OperatingError } from '@flotilla/base';

export interface ServicePort {
  readonly namespace: string;
  readonly name: string;
  readonly port: number;
}

interface Reader {
  get<T extends KubeObject>(kind: Kind<T>, name: string, namespace?: string): Promise<T | undefined>;
  list<T extends KubeObject>(kind: Kind<T>, namespace?: string): Promise<readonly T[]>;
}

/**
 * Returns the address of a random ready endpoint of a Service port, or the external name of an ExternalName Service.
 * @throws OperatingError `SERVICE_UNREACHABLE`, with Kubernetes' message, if the Service, the port or a ready endpoint
 *   is missing.
 */
export async function serviceAddress(reader: Reader, { namespace, name, port }: ServicePort): Promise<DialTarget> {
  const unreachable = (detail: string): OperatingError => new OperatingError('SERVICE_UNREACHABLE', detail);
  const service = await reader.get(services, name, namespace);
  if (!service) throw unreachable(`service ${JSON.stringify(name)} not found`);
  const { type, externalName, ports = [] } = service.spec;
  if (type === 'ExternalName' && externalName !== undefined) return { host: externalName, port };
  const served = ports.find((one) => one.port === port);
  if (!served) throw unreachable(`no service port ${port} found for service ${JSON.stringify(name)}`);
  const slices = (await reader.list(endpointSlices, namespace)).filter(
    ({ metadata }) => metadata.labels?.['kubernetes.io/service-name'] === name,
  );
  const targets = slices.flatMap((slice) => {
    const target = slice.ports?.find((one) => (one.name ?? '') === (served.name ?? ''))?.port;
    const ready = (slice.endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false);
    return target === undefined
      ? []
      : ready.flatMap(({ addresses }) => addresses.map((host) => ({ host, port: target })));
  });
  const target = targets[Math.floor(Math.random() * targets.length)];
  if (!target) throw unreachable(`no endpoints available for service ${JSON.stringify(name)}`);
  return target;
}
