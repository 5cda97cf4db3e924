/**
 * A load balancer for servers on this machine. It accepts a connection and hands the socket over to a server, so it
 * never reads or copies any data. Proxying would take 13 % of the CPU time at 5,000 nodes.
 *
 * A socket that has been sent to a server cannot be taken back. So a server receives one socket at a time, and only
 * right after it has answered a ping or accepted the previous socket. A hung server therefore leaves only a ping
 * unanswered, and does not hold up a client. If a server dies before it accepts a socket, it has not read from that
 * socket, which can go to another server. Meanwhile clients wait in a single queue, which also covers the start of a
 * cluster, when clients are up before the API servers.
 */
import { type AddressInfo, type Server, type Socket, createServer } from 'node:net';
import { type Clock, type Logger, type Timer, limitConnections } from '@flotilla/base';
import { type ListenAddress, listen } from './listen.ts';
import type { Acceptor } from '@flotilla/base/daemon';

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

/** How long a client waits while no server accepts any connection, before its connection is closed. */
const holdTimeoutMs = 5000;
/** While clients are waiting, the balancer pings one more server at this interval. */
const pingIntervalMs = 25;

/**
 * Starts the load balancer.
 * @throws OperatingError `PORT_IN_USE` if the address is already in use
 */
export async function startBalancer(options: BalancerOptions): Promise<Balancer> {
  const { backends, maxPerClient, clock, logger } = options;
  /** The queue of waiting clients, oldest first, each with the monotonic time at which it was queued. */
  const waiting = new Map<Socket, number>();
  const asked = new Set<Acceptor>();
  let rotation = 0;
  let lastTakenMs = -Infinity;
  let retry: Timer | undefined;

  const server = createServer({ pauseOnConnect: true, noDelay: true }, (client) => {
    client.once('close', () => waiting.delete(client));
    hold(client);
    askNext();
  });
  const connections = limitConnections(server, { name: 'API load balancer', maxPerClient, logger });

  function hold(client: Socket): void {
    if (!server.listening || client.destroyed) return void client.destroy();
    waiting.set(client, clock.monotonicMs());
    retry ??= clock.every(pingIntervalMs, () => {
      for (const [oldest, sinceMs] of waiting) {
        if (clock.monotonicMs() - Math.max(sinceMs, lastTakenMs) < holdTimeoutMs) break;
        oldest.destroy();
      }
      if (waiting.size > 0) return askNext();
      retry?.cancel();
      retry = undefined;
    });
  }

  /**
   * Offers the waiting clients to the next server, round-robin among the servers that are not currently being pinged or
   * handed a socket.
   */
  function askNext(): void {
    const free = backends().filter((backend) => !asked.has(backend));
    const backend = free[rotation++ % free.length];
    if (!backend) return;
    asked.add(backend);
    void feed(backend).finally(() => asked.delete(backend));
  }

  async function feed(backend: Acceptor): Promise<void> {
    if (!(await backend.ping())) return;
    for (const client of waiting.keys()) {
      waiting.delete(client);
      if (!(await backend.accept(client, { maxPerClient }))) return hold(client);
      connections.release(client);
      lastTakenMs = clock.monotonicMs();
    }
  }

  await listen(server, options.listen);
  return {
    port: (server.address() as AddressInfo).port,
    close() {
      // Do not wait for the `close` event, which would be delayed by the connections that were handed over. The port is
      // released immediately anyway.
      if (server.listening) server.close();
      retry?.cancel();
      connections.destroyAll();
      return Promise.resolve();
    },
  };
}
