/** Opens the ingress controller's connections to pods, and keeps them for further requests. */
import { once } from 'node:events';
import { Agent } from 'node:http';
import { type Socket, isIP } from 'node:net';
import { type SecureContext, connect as connectTls, createSecureContext } from 'node:tls';
import type { BackendProtocol } from '@flotilla/api';
import { type Clock, type Dial, type DialTarget, emitFromSharedBuffer } from '@flotilla/base';
import { oneHandshake } from '@flotilla/wire';

/** A backend endpoint, together with the function that connects to it on behalf of its Ingress. */
export interface ProxyTarget extends DialTarget {
  readonly dial: Dial;
  /**
   * The name of the connection pool. Only targets in the same pool share connections, because `dial` may allow an
   * address for one target and forbid it for another.
   */
  readonly pool: string;
  /** Default: `http`. All targets of a pool have the same protocol. */
  readonly backendProtocol?: BackendProtocol | undefined;
}

/** Receives what happens on a connection during one request. */
export interface ConnectionUser {
  /** @param bytes is overwritten after the call, because all connections read into one buffer */
  onData(bytes: Buffer): void;
  onEnd(): void;
  abort(reason: string): void;
}

/** An HTTP/1.1 connection to a pod. */
export interface PodConnection {
  readonly socket: Socket;
  /** It is undefined while no request is in progress. */
  user: ConnectionUser | undefined;
  /** True if the connection has been idle, so that the pod may have closed it. */
  isReused: boolean;
  /** Ends the use of the connection, and keeps or closes it. */
  release(outcome: { readonly isReusable: boolean }): void;
}

/** Keeps connections alive, and reuses a connection only within its target's `pool`. */
export interface PodConnections {
  takeIdle(target: ProxyTarget): PodConnection | undefined;
  connect(target: ProxyTarget): Promise<PodConnection>;
  /** Closes the idle connections, and keeps no others. */
  close(): void;
}

/**
 * The timeout for connecting to a pod. A pod on a dead node does not refuse connections, and the kernel's own timeout
 * is two minutes.
 */
const connectTimeoutMs = 5_000;
/**
 * The maximum number of bytes in one read from a connection to a pod. The controller buffers about that much for a
 * client that has stopped reading.
 */
export const readBufferBytes = 512 * 1024;
/**
 * The maximum number of idle connections to one endpoint in each connection pool. Node's built-in agent has the same
 * limit.
 */
export const maxIdleConnections = 256;
/**
 * The idle time after which TCP keepalive probes start. The probes close idle connections to a pod that has vanished.
 */
const probeAfterMs = 1_000;

let secureContext: SecureContext | undefined;

/**
 * Connects to a target, with TLS if its protocol asks for that. As in ingress-nginx, the certificate is not verified,
 * because an Ingress has no field that names a CA.
 */
export async function connectToPod(
  { dial, host, port, backendProtocol }: ProxyTarget,
  ALPNProtocols: ('http/1.1' | 'h2')[],
  clock: Clock,
): Promise<Socket> {
  const over = new AbortController();
  const timer = clock.after(connectTimeoutMs, () => over.abort(), { unref: true });
  let socket: Socket | undefined;
  try {
    socket = await dial({ host, port: Number(port) }, { signal: over.signal });
    socket.setKeepAlive(true, probeAfterMs);
    if (backendProtocol !== 'https' && backendProtocol !== 'h2') return socket;
    secureContext ??= createSecureContext({ ca: [], secureOptions: oneHandshake });
    const servername = isIP(host) === 0 ? host.replace(/\.$/u, '') : '';
    socket = connectTls({ socket, secureContext, servername, ALPNProtocols, rejectUnauthorized: false });
    await once(socket, 'secureConnect', { signal: over.signal });
    return socket;
  } catch (error) {
    socket?.destroy();
    throw error;
  } finally {
    timer.cancel();
  }
}

export const poolKeyOf = ({ pool, host, port }: ProxyTarget): string => `${pool} ${host}:${port}`;

/**
 * Returns an agent that opens a new connection for each request that may change the protocol, such as to a WebSocket. The
 * options of such a request must include the fields of a `ProxyTarget`.
 */
export function createUpgradeAgent(clock: Clock): Agent {
  return Object.assign(new Agent(), {
    createConnection(target: ProxyTarget, done: (error: unknown, socket?: Socket) => void): void {
      connectToPod(target, ['http/1.1'], clock).then((socket) => done(null, socket), done);
    },
  });
}

export function createPodConnections(clock: Clock): PodConnections {
  const readBuffer = Buffer.allocUnsafeSlow(readBufferBytes);
  /** The idle connections, by `poolKeyOf`. The most recently used one is last in each list. */
  const idle = new Map<string, PodConnection[]>();
  let isClosed = false;

  const adopt = (socket: Socket, key: string): PodConnection => {
    const connection: PodConnection = {
      socket,
      user: undefined,
      isReused: false,
      release({ isReusable }) {
        connection.user = undefined;
        const kept = idle.get(key) ?? [];
        if (!isReusable || isClosed || !socket.writable || kept.length >= maxIdleConnections)
          return void socket.destroy();
        connection.isReused = true;
        kept.push(connection);
        idle.set(key, kept);
      },
    };
    emitFromSharedBuffer(socket, readBuffer);
    // Unsolicited bytes close the connection, so that they can't be mistaken for the response to the next client.
    socket.on('data', (bytes: Buffer) => (connection.user ? connection.user.onData(bytes) : socket.destroy()));
    socket.on('end', () => (connection.user ? connection.user.onEnd() : socket.destroy()));
    socket.on('error', (error) => connection.user?.abort(error.message));
    socket.on('close', () => {
      connection.user?.abort('the connection was closed');
      const others = idle.get(key)?.filter((one) => one !== connection) ?? [];
      if (others.length > 0) idle.set(key, others);
      else idle.delete(key);
    });
    return connection;
  };

  return {
    takeIdle(target) {
      const kept = idle.get(poolKeyOf(target)) ?? [];
      for (let one = kept.pop(); one; one = kept.pop()) if (one.socket.writable) return one;
      return undefined;
    },
    connect: async (target) => adopt(await connectToPod(target, ['http/1.1'], clock), poolKeyOf(target)),
    close() {
      isClosed = true;
      for (const { socket } of [...idle.values()].flat()) socket.destroy();
    },
  };
}
