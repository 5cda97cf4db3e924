/**
 * Forwards the TCP connections of one route. Bytes are piped with back-pressure, and half-closed connections stay half-closed. An
 * endpoint that cannot be connected to is passed over for the next; without any the client gets a reset, as from a closed port.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { errorCodeOf, joinSockets, limitConnections } from '@flotilla/base';
import { type Endpoint, type Route, endpointKey, placeText } from '../table/route.ts';
import { createRouteChoice } from './endpoint-choice.ts';
import { isAdmitted, listenOrMove, mayReach, type Forwarder, type ForwarderContext } from './forwarder.ts';
import { holdPort } from './port-holder.ts';

/** An endpoint that does not answer at all costs a client this long. */
const connectTimeoutMs = 2_000;

export function createTcpForwarder(initial: Route, context: ForwarderContext): Forwarder {
  const { clock, logger } = context;
  const choice = createRouteChoice(clock, context.clusterRanges);
  /** Client → the endpoint it is connected to, once it is. */
  const clients = new Map<Socket, string | undefined>();
  let route = initial;

  const update = (next: Route): void => {
    route = next;
    choice.update(next);
    for (const [client, key] of clients) {
      if (key !== undefined && !next.alive.has(key)) client.resetAndDestroy();
    }
  };
  update(initial);

  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true, noDelay: true }, (client) => {
    clients.set(client, undefined);
    client.once('close', () => clients.delete(client));
    void serve(client);
  });
  limitConnections(server, { name: `TCP ${placeText(initial)}`, isProxy: true, logger });
  server.on('error', (error) => {
    // Before the server listens, the port holder handles its errors. An accept that failed (no file descriptors left)
    // concerns that connection; the next one may succeed.
    if (server.listening) logger.warn('TCP listener error', { port: route.port, err: error });
  });

  const serve = async (client: Socket): Promise<void> => {
    const address = client.remoteAddress ?? '';
    if (!isAdmitted(route, address)) return void client.resetAndDestroy();
    // Until it is piped, a client that goes away tells so by an error only.
    client.on('error', () => client.destroy());
    for (const endpoint of choice.order(address)) {
      if (!mayReach(route, endpoint, context)) continue;
      const upstream = await connectTo(endpoint, client, context);
      if (client.destroyed) return void upstream?.destroy();
      if (!upstream) continue;
      // The endpoint may have gone while it was connected to.
      if (!route.alive.has(endpointKey(endpoint))) {
        upstream.destroy();
        continue;
      }
      choice.chose(address, endpoint);
      clients.set(client, endpointKey(endpoint));
      return joinSockets(client, upstream);
    }
    client.resetAndDestroy();
  };

  const holder = holdPort({
    clock,
    portName: `tcp/${initial.host}:${initial.port}`,
    bind: () => listenOrMove(route, (port) => listen(server, { host: route.host, port }), context),
    denied: (denial) => context.denied(route, denial),
    taken: () => context.taken(route),
  });
  const shutDown = async (): Promise<void> => {
    await holder.close();
    for (const client of clients.keys()) client.destroy();
    // A server that never got its port has nothing to close.
    if (server.listening) await new Promise<void>((resolve) => server.close(() => resolve()));
  };
  let closing: Promise<void> | undefined;
  return {
    update,
    get listening() {
      return server.listening;
    },
    bound: holder.bound,
    close() {
      closing ??= shutDown();
      return closing;
    },
  };
}

function listen(server: Server, { host, port }: Pick<Route, 'host' | 'port'>): Promise<void> {
  return new Promise((resolve, reject) => {
    const settle = (error?: Error): void => {
      server.removeListener('error', settle);
      server.removeListener('listening', settle);
      if (error) reject(error);
      else resolve();
    };
    server.once('error', settle);
    server.once('listening', settle);
    server.listen({ host, port, exclusive: true });
  });
}

/** A connection, or undefined when the endpoint does not take one (or the client left). */
async function connectTo(
  endpoint: Endpoint,
  client: Socket,
  { clock, logger, network }: ForwarderContext,
): Promise<Socket | undefined> {
  const over = new AbortController();
  const giveUp = (): void => over.abort();
  const timer = clock.after(connectTimeoutMs, giveUp);
  client.once('close', giveUp);
  try {
    const upstream = await network.dial({ host: endpoint.address, port: endpoint.port }, { signal: over.signal });
    // A later error only closes this socket; `join` passes the break on to the client, if there still is one.
    upstream.on('error', () => upstream.destroy());
    return upstream;
  } catch (error) {
    logger.debug('an endpoint refused a connection', { endpoint: endpointKey(endpoint), reason: errorCodeOf(error) });
    return undefined;
  } finally {
    timer.cancel();
    client.removeListener('close', giveUp);
  }
}
