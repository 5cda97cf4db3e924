/**
 * Implements `network.hostPorts`: forwards these TCP ports of `host.flotilla.internal` from the cluster namespaces to
 * this machine's localhost.
 */
import type { Socket } from 'node:net';
import { type EndStep, type Logger, dialTcp, joinSockets, limitConnections, errorMessageOf } from '@flotilla/base';
import { loopback } from '@flotilla/cluster';
import { type ListenAddress, defaultEgressLimits } from '@flotilla/network';
import type { OwnedNamespaces } from '@flotilla/runtime';
import { hostName } from '../config/dns-names.ts';

export async function forwardHostPort(
  namespaces: OwnedNamespaces,
  place: ListenAddress,
  logger: Logger,
): Promise<EndStep> {
  const server = await namespaces.listen(place);
  const maxPerClient = defaultEgressLimits().connections;
  const connections = limitConnections(server, { name: hostName, isProxy: true, maxPerClient, logger });
  server.on('error', (error) =>
    logger.warn('failed to accept a connection', { ...place, reason: errorMessageOf(error) }),
  );
  server.on('connection', (client: Socket) => void forward(client, place.port, logger));
  return () => {
    server.close();
    connections.destroyAll();
  };
}

async function forward(client: Socket, port: number, logger: Logger): Promise<void> {
  if (client.destroyed) return;
  client.allowHalfOpen = true;
  client.setNoDelay().on('error', () => client.destroy());
  // Fall back to ::1, because a server that listens on `localhost` may have bound only the IPv6 address.
  const upstream = await dialTcp({ host: loopback, port }).catch((ipv4: unknown) =>
    dialTcp({ host: '::1', port }).catch((ipv6: unknown) => {
      logger.debug('failed to connect to a host port', {
        port,
        ipv4: errorMessageOf(ipv4),
        ipv6: errorMessageOf(ipv6),
      });
      return undefined;
    }),
  );
  if (client.destroyed) upstream?.destroy();
  else if (upstream) joinSockets(client, upstream);
  else client.resetAndDestroy();
}
