/** Interfaces for connecting into a network. Some networks cannot be reached by a plain connect. */
import { type Socket as DatagramSocket, type SocketType, createSocket } from 'node:dgram';
import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { type LookupFunction, Socket, connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { isForbiddenTarget } from './special-addresses.ts';

export interface DialTarget {
  /** A hostname or an IP address. */
  readonly host: string;
  readonly port: number;
}

export function isHostAndPort(address: string): boolean {
  return /^[\w.:[\]-]+:\d+$/.test(address) && URL.canParse(`https://${address}`);
}

export interface DialOptions {
  /** Aborts the attempt. An established connection is not affected. */
  readonly signal?: AbortSignal;
}

/** Rejects with Node's own errors, e.g. code `ECONNREFUSED`, or `ABORT_ERR`. */
export type Dial = (target: DialTarget, options?: DialOptions) => Promise<Socket>;

export interface NetworkAccess {
  readonly dial: Dial;
  /** Opens a UDP socket in that network, bound to an ephemeral port. */
  openDatagrams(type: SocketType): Promise<DatagramSocket>;
}

/** Dials from this process's network namespace. */
export const dialTcp: Dial = ({ host, port }, options) => connected(connect({ host, port, noDelay: true }), options);

/** Dials a host that somebody else has named. The name is resolved once, so it can't change after the check. */
export const dialRemote: Dial = async (target, options) =>
  dialResolved(target, await resolveRemoteAddresses(target.host), options);

/** Dials a host at the given addresses, without resolving its name again. */
export function dialResolved(
  { host, port }: DialTarget,
  addresses: readonly LookupAddress[],
  options?: DialOptions,
): Promise<Socket> {
  const known: LookupFunction = (_host, _options, found) => found(null, [...addresses]);
  return connected(connect({ host, port, noDelay: true, autoSelectFamily: true, lookup: known }), options);
}

/** Resolves a name. Rejects with the code `ADDRESS_FORBIDDEN` if it leads to this machine's loopback or link */
export async function resolveRemoteAddresses(host: string): Promise<readonly LookupAddress[]> {
  const addresses = await lookup(host, { all: true });
  const forbidden = addresses.find(({ address }) => isForbiddenTarget(address, { onLoopback: false }));
  if (!forbidden) return addresses;
  throw Object.assign(new Error(`${forbidden.address} is a loopback or link-local address`), {
    code: 'ADDRESS_FORBIDDEN',
  });
}

function connected(socket: Socket, { signal }: DialOptions = {}): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const settle = (error?: Error): void => {
      signal?.removeEventListener('abort', abort);
      socket.removeListener('error', settle);
      if (!error) return resolve(socket);
      socket.destroy();
      reject(error);
    };
    const abort = (): void => settle(new DOMException('The connection attempt was aborted', 'AbortError'));
    socket.once('connect', () => settle());
    socket.once('error', settle);
    if (signal?.aborted === true) return abort();
    signal?.addEventListener('abort', abort, { once: true });
  });
}

/**
 * Prepares a connection as the `socket` of a TLS client for an HTTP request. Since Node 22 a request rejects a socket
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

/** This process's network namespace. */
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

/** The nodes that do not answer this machine now. */
export interface Suspects {
  /** Their names and their addresses. A change makes a new set. */
  current(): ReadonlySet<string>;
  onChange(listener: () => void): void;
}
