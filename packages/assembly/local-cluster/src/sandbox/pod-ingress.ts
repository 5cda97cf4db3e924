/** The ingress controller's listeners in the cluster network, at which pods reach Ingresses. */
import type { Server, Socket } from 'node:net';
import { type EndStep, type Logger, endAfter, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { Shared } from '@flotilla/cluster';
import type { Accept } from '@flotilla/ingress';
import type { LocalhostSpec } from '../spec.ts';

export type IngressAddresses = Pick<LocalhostSpec, 'ingressAddress' | 'podIngressAddress' | 'ingressPorts'>;

/** Port → its scheme, for every port that the URL of an Ingress may have. 8080 and 8443 replace 80 and 443 for an ordinary user. */
export function podIngressPorts({ http, https }: LocalhostSpec['ingressPorts']): ReadonlyMap<number, 'http' | 'https'> {
  return new Map([
    [80, 'http'],
    [8080, 'http'],
    [443, 'https'],
    [8443, 'https'],
    [http, 'http'],
    [https, 'https'],
  ]);
}

interface PodIngressOptions extends IngressAddresses {
  readonly network: NonNullable<Shared['clusterNetwork']>;
  readonly logger: Logger;
}

/** Passes the pods' connections to `accept`, until the result is called. */
export async function listenForPods(accept: Accept, options: PodIngressOptions): Promise<EndStep> {
  const { network, ingressAddress, podIngressAddress: host, ingressPorts, logger } = options;
  const servers: Server[] = [];
  const close = (): void => servers.forEach((server) => server.close());
  try {
    for (const [port, scheme] of podIngressPorts(ingressPorts)) {
      const server = await network.listen({ host, port });
      servers.push(server);
      server.on('error', (error) =>
        logger.warn('failed to accept a connection', { port, reason: errorMessageOf(error) }),
      );
      server.on('connection', (socket: Socket) => accept(socket, scheme));
    }
    const localhostPorts = [ingressPorts.http, ingressPorts.https];
    await network
      .routeIngress({ clusterAddress: host, machineAddress: ingressAddress, localhostPorts })
      .catch((error: unknown) => {
        // One pod's network must not cut the other pods off.
        if (errorCodeOf(error) !== 'ROUTES_INCOMPLETE') throw error;
        logger.warn("some pods can't reach Ingresses at their localhost URLs", { reason: errorMessageOf(error) });
      });
    return close;
  } catch (error) {
    return await endAfter(error, [close]);
  }
}
