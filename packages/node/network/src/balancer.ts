/**
 * A load balancer for servers on this machine. It accepts a connection and hands the socket over to a server, so it
 * never reads or copies any data. Proxying would take 13 % of the CPU time at 5,000 nodes.
 */
import { type AddressInfo, type Server, createServer } from 'node:net';
import { type Clock, type Logger, limitConnections } from '@flotilla/base';
import { type Acceptor, createHandOverQueue } from '@flotilla/base/daemon';
import { type ListenAddress, listen } from './listen.ts';

export interface BalancerOptions {
  /** The address to listen on (port 0 picks a free port), or a server that is already listening. */
  readonly listen: ListenAddress | Server;
  /** Returns the servers that are currently running. A server must be represented by the same object in every call. */
  readonly backends: () => readonly Acceptor[];
  /**
   * The maximum number of connections from one client to one server; further connections are reset. Default: only the
   * overall connection budget applies.
   */
  readonly maxPerClient?: number | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Balancer {
  readonly port: number;
  /** Stops listening and closes the waiting connections. Connections that were already handed over stay open. */
  close(): Promise<void>;
}

/**
 * Starts the load balancer.
 * @throws OperatingError `PORT_IN_USE` if the address is already in use
 */
export async function startBalancer(options: BalancerOptions): Promise<Balancer> {
  const { backends, maxPerClient, clock, logger } = options;
  const queue = createHandOverQueue({
    acceptors: backends,
    details: { maxPerClient },
    onTaken: (client) => connections.release(client),
    clock,
  });
  const server = createServer({ pauseOnConnect: true, noDelay: true }, queue.add);
  const connections = limitConnections(server, { name: 'API load balancer', maxPerClient, logger });
  await listen(server, options.listen);
  return {
    port: (server.address() as AddressInfo).port,
    close() {
      // Do not wait for the `close` event, which would be delayed by the connections that were handed over. The port is
      // released immediately anyway.
      if (server.listening) server.close();
      queue.close();
      connections.destroyAll();
      return Promise.resolve();
    },
  };
}
