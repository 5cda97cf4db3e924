/**
 * A load balancer for servers on this machine. It accepts a connection and hands the socket to a server, so it never
 * reads or copies a byte. See docs/decisions/connections-are-handed-over.md.
 *
 * A socket that is on its way to a server can't be taken back. So a server gets one at a time, and only right after it
 * has answered: one that hangs is left with a ping, and one that dies has read nothing. Clients wait in one queue
 * meanwhile, also at the start of a cluster, when they are up before the API servers.
 */
import { type AddressInfo, type Server, type Socket, createServer } from 'node:net';
import { type Clock, type Logger, type Timer, limitConnections } from '@flotilla/base';
import { type ListenAddress, listen } from './listen.ts';

/** A server that takes connections which were accepted elsewhere. Its promises never reject, and are pending while it hangs. */
export interface Acceptor {
  /** Resolves to false if the server is gone. */
  ping(): Promise<boolean>;
  /** Resolves to false if the server has not taken the socket, which is then untouched. */
  accept(socket: Socket, details: ConnectionDetails): Promise<boolean>;
}

interface ConnectionDetails {
  /** The limit of the listener that has accepted the connection. */
  readonly maxPerClient?: number | undefined;
  /** Tells a server that also speaks plain HTTP that the connection came to a port for TLS. */
  readonly isTls?: boolean;
}

export interface BalancerOptions {
  /** An address (port 0 for any free one), or a listener that was made elsewhere. */
  readonly listen: ListenAddress | Server;
  /** The servers that are running now. Each must keep its identity between calls. */
  readonly backends: () => readonly Acceptor[];
  /** A client's connections to one server beyond this number are reset. Default: only the connection budget limits them. */
  readonly maxPerClient?: number | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Balancer {
  readonly port: number;
  /** Connections that were handed over stay open. */
  close(): Promise<void>;
}

/** How long a client is held while no server takes any connection. */
const holdTimeoutMs = 5000;
/** While clients wait, one more server is asked at this interval. */
const retryMs = 25;

/** @throws OperatingError `PORT_IN_USE` */
export async function startBalancer(options: BalancerOptions): Promise<Balancer> {
  const { backends, maxPerClient, clock, logger } = options;
  /** Client → when it came. Oldest first. */
  const waiting = new Map<Socket, number>();
  const asked = new Set<Acceptor>();
  let turn = 0;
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
    retry ??= clock.every(retryMs, () => {
      for (const [oldest, sinceMs] of waiting) {
        if (clock.monotonicMs() - Math.max(sinceMs, lastTakenMs) < holdTimeoutMs) break;
        oldest.destroy();
      }
      if (waiting.size > 0) return askNext();
      retry?.cancel();
      retry = undefined;
    });
  }

  /** Round-robin among the servers that owe no answer. */
  function askNext(): void {
    const free = backends().filter((backend) => !asked.has(backend));
    const backend = free[turn++ % free.length];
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
      // The port is free at once. The `close` event would wait for the connections that were handed over.
      if (server.listening) server.close();
      retry?.cancel();
      connections.destroyAll();
      return Promise.resolve();
    },
  };
}
