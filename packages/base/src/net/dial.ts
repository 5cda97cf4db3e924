/** Interfaces for connecting into a network. Some networks cannot be reached by a plain connect. */
import { type Socket as DatagramSocket, type SocketType, createSocket } from 'node:dgram';
import { Socket, connect } from 'node:net';
import type { Duplex } from 'node:stream';

export interface DialTarget {
  /** A name or an address. */
  readonly host: string;
  readonly port: number;
}

export interface DialOptions {
  /** Aborts the attempt. An established connection is not affected. */
  readonly signal?: AbortSignal;
}

/** Rejects with Node's own errors, e.g. code `ECONNREFUSED`, or `ABORT_ERR`. */
export type Dial = (target: DialTarget, options?: DialOptions) => Promise<Socket>;

export interface NetworkAccess {
  readonly dial: Dial;
  /** A UDP socket of that network, bound to a port of its own. */
  openDatagrams(type: SocketType): Promise<DatagramSocket>;
}

/** Connects from the network that this process is in. */
export const dialTcp: Dial = ({ host, port }, { signal } = {}) =>
  new Promise((resolve, reject) => {
    const socket = connect({ host, port, noDelay: true });
    const settle = (error?: Error): void => {
      signal?.removeEventListener('abort', giveUp);
      socket.removeListener('error', settle);
      if (!error) return resolve(socket);
      socket.destroy();
      reject(error);
    };
    const giveUp = (): void => settle(new DOMException('The connection was given up', 'AbortError'));
    socket.once('connect', () => settle());
    socket.once('error', settle);
    if (signal?.aborted === true) return giveUp();
    signal?.addEventListener('abort', giveUp, { once: true });
  });

/**
 * Prepares a connection as the `socket` of a TLS client for an HTTP request. Since Node 22 a request refuses a socket
 * with unread bytes, and a fast server's handshake would leave some. So the socket is marked as connecting for one more
 * turn, which delays the handshake.
 */
export function underHttps(connection: Duplex): Duplex {
  if (!(connection instanceof Socket)) return connection;
  setImmediate(() => {
    if (!connection.destroyed) Object.assign(connection, { connecting: false }).emit('connect');
  });
  return Object.assign(connection, { connecting: true });
}

/** The network that this process is in. */
export const ownNetwork: NetworkAccess = {
  dial: dialTcp,
  openDatagrams: (type) =>
    new Promise((resolve, reject) => {
      const socket = createSocket(type);
      socket.once('error', reject);
      socket.bind(0, () => {
        socket.off('error', reject);
        resolve(socket);
      });
    }),
};
