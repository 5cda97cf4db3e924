/** Charges a listener's connections to the process's connection budget. Every listener that others can reach uses it. */
import type { Server, Socket } from 'node:net';
import { limitedWarnings } from '../observability/limited-warnings.ts';
import { type Logger, silentLogger } from '../observability/logging.ts';
import { systemClock } from '../time/clock.ts';
import { type BudgetLease, connectionBudget } from './connection-budget.ts';

/** For the `handshakeTimeout` of a TLS server. Node's default is two minutes. */
export const tlsHandshakeTimeoutMs = 30_000;

/** For listeners to which all nodes may connect at once. Beyond Node's default of 511, a client waits a second to resend its SYN. */
export const apiListenBacklog = 4096;

export interface ConnectionLimitOptions {
  /** Names the listener in the log. A client's connections to listeners of one name are counted together. */
  readonly name: string;
  /** Whether each connection causes a second one, to a backend. Default: false. */
  readonly isProxy?: boolean;
  /** A client's connections beyond this number are reset. Default: only the budget limits them. */
  readonly maxPerClient?: number | undefined;
  readonly logger?: Logger | undefined;
}

export interface LimitedConnections {
  /** Marks a connection as authenticated. Takes the accepted socket, or the TLS socket on top of it. */
  trust(socket: Socket): void;
  /** Gives the server a connection that another listener has accepted, under that listener's limit for a client. */
  adopt(socket: Socket, limits: Pick<ConnectionLimitOptions, 'maxPerClient'>): void;
  /** Forgets a connection that another server has adopted. */
  release(socket: Socket): void;
  /** Resolves when the connections of this moment have closed. `server.close` does not wait for adopted ones. */
  closed(): Promise<void>;
  destroyAll(): void;
}

/** Runs before the server's other `connection` listeners, which may thus get a destroyed socket if `maxPerClient` is set. */
export function limitConnections(server: Server, options: ConnectionLimitOptions): LimitedConnections {
  const { name, isProxy = false, logger = silentLogger } = options;
  const warn = limitedWarnings(logger, systemClock);
  /** Connection → the function that forgets it. */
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
      warn('rejected a connection: the client has too many', { listener: name, client, limit: maxPerClient });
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
    // It is known if it was adopted, or if an HTTP server gets it again after it has declined an upgrade.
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
    destroyAll() {
      for (const socket of sockets.keys()) socket.destroy();
    },
  };
}

/** The client behind a source address. A local user can connect from any loopback address, so they count as one. */
export function clientKeyForAddress(address = 'local'): string {
  return /^(::ffff:)?127\.|^::1$/.test(address) ? 'local' : address;
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}
