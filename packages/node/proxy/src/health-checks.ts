/**
 * Serves the `healthCheckNodePort` of Services with `externalTrafficPolicy: Local`. External load balancers probe this
 * port to find the nodes that run pods of the Service. The responses match kube-proxy's: 200 with the number of local
 * endpoints, or 503 if there are none.
 */
import { type Server, createServer } from 'node:http';
import { type EndpointSlice, type Service, type ServicePort, portEndpoints } from '@flotilla/api';
import { type Clock, type Logger, limitConnections, errorMessageOf } from '@flotilla/base';
import { ipFamiliesOf } from './table/service-table.ts';

export interface HealthCheck {
  readonly port: number;
  readonly namespace: string;
  readonly name: string;
  /** The number of ready endpoints of the Service on this node. */
  readonly localEndpoints: number;
}

export interface HealthCheckInput {
  readonly services: readonly Service[];
  readonly slices: readonly EndpointSlice[];
  readonly nodeName: string;
}

export function healthChecks({ services, slices, nodeName }: HealthCheckInput): readonly HealthCheck[] {
  return services.flatMap((service) => {
    const { metadata, spec } = service;
    // Only the Service's first IP family is counted, because a dual-stack pod has one endpoint per family.
    const [family = 'IPv4'] = ipFamiliesOf(service);
    const { healthCheckNodePort: port = 0, ports = [] } = spec;
    const { namespace = '', name } = metadata;
    if (port === 0) return [];
    const own = slices.filter((slice) => {
      const { namespace: place, labels } = slice.metadata;
      return place === namespace && labels?.['kubernetes.io/service-name'] === name;
    });
    // All ports of an EndpointSlice share the same endpoints, so it is enough to count those of the first Service port
    // that has any.
    const local = own
      .flatMap((slice) => {
        const endpointsAt = (one: ServicePort) => portEndpoints({ slices: [slice], port: one, family });
        const served = ports.find((one) => endpointsAt(one).length > 0);
        return served ? endpointsAt(served) : [];
      })
      .filter((endpoint) => endpoint.isReady && endpoint.nodeName === nodeName);
    return [{ port, namespace, name, localEndpoints: new Set(local.map(({ address }) => address)).size }];
  });
}

export interface HealthServers {
  update(checks: readonly HealthCheck[]): void;
  close(): Promise<void>;
}

/** Delay before a health check server tries to listen again, for example after another program held its port. */
const listenDelayMs = 1_000;

export function createHealthServers(
  addresses: readonly string[],
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): HealthServers {
  const servers = new Map<number, { readonly all: readonly Server[]; check: HealthCheck }>();
  const open = (check: HealthCheck): void => {
    const entry = { all: addresses.map(() => createServer()), check };
    servers.set(check.port, entry);
    entry.all.forEach((server, i) => {
      limitConnections(server, { name: 'health check', logger });
      server.on('request', (_, response) => {
        const { namespace, name, localEndpoints } = entry.check;
        const headers = {
          'content-type': 'application/json',
          'x-load-balancing-endpoint-weight': String(localEndpoints),
        };
        const body = { service: { namespace, name }, localEndpoints, serviceProxyHealthy: true };
        response.writeHead(localEndpoints > 0 ? 200 : 503, headers).end(JSON.stringify(body));
      });
      const listen = (): void => {
        if (servers.get(check.port) === entry && !server.listening) server.listen(check.port, addresses[i]);
      };
      server.once('error', (error) =>
        logger.warn('failed to serve health checks', { port: check.port, reason: errorMessageOf(error) }),
      );
      server.on('error', () => clock.after(listenDelayMs, listen, { unref: true }));
      listen();
    });
  };
  const retire = async (port: number): Promise<void> => {
    const { all = [] } = servers.get(port) ?? {};
    servers.delete(port);
    for (const server of all) server.closeAllConnections();
    await Promise.all(all.map((server) => new Promise((resolve) => server.close(resolve))));
  };
  return {
    update(checks) {
      const wanted = new Set(checks.map(({ port }) => port));
      for (const port of servers.keys()) if (!wanted.has(port)) void retire(port);
      for (const check of checks) {
        const known = servers.get(check.port);
        if (known) known.check = check;
        else open(check);
      }
    },
    async close() {
      await Promise.all([...servers.keys()].map(retire));
    },
  };
}
