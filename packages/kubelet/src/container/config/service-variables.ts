/** The variables by which containers find services, as Kubernetes has them since the days of Docker's links. */
import type { Pod, Service } from '@flotilla/api';

/**
 * The variables of the services in the pod's namespace, unless the pod disables them, and of the API server's service.
 * `services` holds those of all namespaces.
 */
export function serviceVariables({ metadata, spec }: Pod, services: readonly Service[]): ReadonlyMap<string, string> {
  const isApi = (service: Service): boolean =>
    service.metadata.namespace === 'default' && service.metadata.name === 'kubernetes';
  const isNear = (service: Service): boolean =>
    spec.enableServiceLinks !== false && service.metadata.namespace === metadata.namespace;
  const seen = [...services.filter(isApi), ...services.filter((service) => isNear(service) && !isApi(service))];
  return new Map(seen.flatMap(variablesOf));
}

function variablesOf({ metadata, spec }: Service): (readonly [string, string])[] {
  const { clusterIP = '', ports = [] } = spec;
  const [first] = ports;
  if (clusterIP === '' || clusterIP === 'None' || !first) return [];
  const name = variableName(metadata.name);
  const host = clusterIP.includes(':') ? `[${clusterIP}]` : clusterIP;
  const url = ({ port, protocol = 'TCP' }: typeof first): string => `${protocol.toLowerCase()}://${host}:${port}`;
  return [
    [`${name}_SERVICE_HOST`, clusterIP],
    [`${name}_SERVICE_PORT`, String(first.port)],
    ...ports.flatMap((one) =>
      one.name ? [[`${name}_SERVICE_PORT_${variableName(one.name)}`, String(one.port)] as const] : [],
    ),
    [`${name}_PORT`, url(first)],
    ...ports.flatMap((one) => {
      const { port, protocol = 'TCP' } = one;
      const prefix = `${name}_PORT_${port}_${protocol.toUpperCase()}`;
      return [
        [prefix, url(one)],
        [`${prefix}_PROTO`, protocol.toLowerCase()],
        [`${prefix}_PORT`, String(port)],
        [`${prefix}_ADDR`, clusterIP],
      ] as const;
    }),
  ];
}

function variableName(text: string): string {
  return text.toUpperCase().replaceAll('-', '_');
}
