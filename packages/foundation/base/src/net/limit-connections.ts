/**
 * Counts a listener's connections against the process-wide connection budget. Every listener that other processes can
 * reach uses this module.
 */
import type { Server, Socket } from 'node:net';
import { limitedWarnings } from '../observability/limited-warnings.ts';
import { type Logger, silentLogger } from '../observability/logger.ts';
import { systemClock } from '../time/clock.ts';
import { type BudgetLease, connectionBudget } from './connection-budget.ts';

/** The value for the `handshakeTimeout` option of TLS servers. Node's default of two minutes is much longer. */
export const tlsHandshakeTimeoutMs = 30_000;

/**
 * The listen backlog for servers that all nodes may connect to at the same time. When Node's default backlog of 511
 * overflows, a client waits a second before it retransmits its SYN.
 */
export const apiListenBacklog = 4096;

export interface ConnectionLimitOptions {
  /**
   * The listener's name in log messages. A client's connections to all listeners with the same name are counted
   * together.
   */
  readonly name: string;
  /**
   * True if each accepted connection also opens a connection to a backend, and so uses two descriptors. Default: false.
   */
  readonly isProxy?: boolean;
  /**
   * The maximum number of connections per client. Additional connections are reset. Default: only the process-wide
   * limit on connections applies.
   */
  readonly maxPerClient?: number | undefined;
  readonly logger?: Logger | undefined;
}

export interface LimitedConnections {
  /** Marks a connection as authenticated. `socket` can be the accepted TCP socket or the TLS socket that wraps it. */
  trust(socket: Socket): void;
  /** Hands this server a connection that another listener accepted, applying that listener's per-client limit. */
  adopt(socket: Socket, limits: Pick<ConnectionLimitOptions, 'maxPerClient'>): void;
  /** Stops tracking a connection after another server has adopted it. */
  release(socket: Socket): void;
  /**
   * Resolves when all currently open connections have closed. It is needed because `server.close` does not wait for
   * connections that another listener handed over through `adopt`.
   */
  closed(): Promise<void>;
  count(): number;
  destroyAll(): void;
}

/**
 * Enforces the connection budget and the per-client limit on a server. Its `connection` handler runs before all others,
 * so they may receive an already destroyed socket if `maxPerClient` is set.
 */
export function limitConnections(server: Server, options: ConnectionLimitOptions): LimitedConnections {
  const { name, isProxy = false, logger = silentLogger } = options;
  const warn = limitedWarnings(logger, systemClock);
  /** Maps each tracked connection to the function that stops tracking it and releases its budget. */
  const sockets = new Map<Socket, () => void>();
  const leases = new Map<string, BudgetLease>();
  const counts = new Map<string, number>();
  const count = (client: string, change: number): void => {
    const sum = (counts.get(client) ?? 0) + change;
    if (sum === 0) counts.delete(client);
    else counts.set(client, sum);
  };
  const admit = (socket: Socket, maxPerClient: number | undefined): void => {
    const [client, peer] = [clientKeyForAddress(socket.remoteAddress), peerOf(socket)];
    if (maxPerClient !== undefined && (counts.get(client) ?? 0) >= maxPerClient) {
      warn('rejected a connection: the client has too many open connections', {
        listener: name,
        client,
        limit: maxPerClient,
      });
      return void socket.resetAndDestroy();
    }
    const evict = (): void => {
      warn('closed a connection: too many open files; raise `ulimit -n`', { listener: name, client });
      socket.destroy();
    };
    const lease = connectionBudget().admit({ client: `${name} ${client}`, descriptors: isProxy ? 2 : 1, evict });
    leases.set(peer, lease);
    count(client, 1);
    const forget = (): void => {
      socket.off('close', forget);
      lease.release();
      sockets.delete(socket);
      if (leases.get(peer) === lease) leases.delete(peer);
      count(client, -1);
    };
    sockets.set(socket, forget);
    socket.on('close', forget);
  };
  server.prependListener('connection', (socket: Socket) => {
    // The socket is already tracked if it came through `adopt`, or if an HTTP server re-emits it after declining an
    // upgrade.
    if (!sockets.has(socket)) admit(socket, options.maxPerClient);
  });
  return {
    trust: (socket) => leases.get(peerOf(socket))?.trust(),
    adopt(socket, { maxPerClient }) {
      admit(socket, maxPerClient);
      if (sockets.has(socket)) server.emit('connection', socket);
    },
    release: (socket) => sockets.get(socket)?.(),
    async closed() {
      await Promise.all([...sockets.keys()].map((socket) => new Promise((resolve) => socket.once('close', resolve))));
    },
    count: () => sockets.size,
    destroyAll() {
      for (const socket of sockets.keys()) socket.destroy();
    },
  };
}

/**
 * Returns the key that identifies a client by its source address. All loopback addresses map to one key, because a
 * local user can connect from any of them.
 */
export function clientKeyForAddress(address = 'local'): string {
  return /^(::ffff:)?127\.|^::1$/.test(address) ? 'local' : address;
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}
