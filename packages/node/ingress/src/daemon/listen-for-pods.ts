/** Opens the ingress controller's listeners inside the cluster network, through which pods reach Ingresses. */
import type { Server, Socket } from 'node:net';
import { type EndStep, type Logger, endAfter, errorMessageOf } from '@flotilla/base';
import type { Accept } from '../proxy/listeners.ts';
import type { IngressOptions } from '../start.ts';
import type { createSocketFactory } from '@flotilla/linux';

/**
 * Returns every port that an Ingress URL may use, mapped to its scheme. 8080 and 8443 are included because they replace
 * 80 and 443 for an unprivileged user.
 */
function podIngressPorts({ http = 80, https = 443 } = {}): ReadonlyMap<number, 'http' | 'https'> {
  return new Map([
    [80, 'http'],
    [8080, 'http'],
    [443, 'https'],
    [8443, 'https'],
    [http, 'http'],
    [https, 'https'],
  ]);
}

interface PodIngressOptions extends Pick<IngressOptions, 'localhostPorts'> {
  readonly network: ReturnType<typeof createSocketFactory>;
  /** The ingress controller's address inside the cluster network. */
  readonly host: string;
  readonly logger: Logger;
}

/**
 * Listens for Ingress connections from pods and passes them to `accept`. Returns a function that closes the listeners.
 */
export async function listenForPods(accept: Accept, options: PodIngressOptions): Promise<EndStep> {
  const { network, host, localhostPorts, logger } = options;
  const servers: Server[] = [];
  const close = (): void => servers.forEach((server) => server.close());
  try {
    for (const [port, scheme] of podIngressPorts(localhostPorts)) {
      const server = await network.listen({ host, port });
      // Accept connections paused, because one can be passed to an ingress worker process only if nothing has been read
      // from it.
      servers.push(Object.assign(server, { pauseOnConnect: true }));
      server.on('error', (error) =>
        logger.warn('failed to accept a connection', { port, reason: errorMessageOf(error) }),
      );
      server.on('connection', (socket: Socket) => accept(socket, scheme));
    }
    return close;
  } catch (error) {
    return await endAfter(error, [close]);
  }
}
