/**
 * Defines how to open connections into a network, including networks that a plain `connect` from this process cannot
 * reach, and implements that for the process's own network.
 */
import { type Socket as DatagramSocket, type SocketType, createSocket } from 'node:dgram';
import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { type LookupFunction, Socket, connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { deferToEventLoop } from '../async/pacer.ts';
import { isForbiddenTarget } from './special-addresses.ts';
import { ForbiddenAddressError } from './forbidden-address.ts';

export interface DialTarget {
  /** A hostname or an IP address. */
  readonly host: string;
  readonly port: number;
}

export function isHostAndPort(address: string): boolean {
  return /^[\w.:[\]-]+:\d+$/.test(address) && URL.canParse(`https://${address}`);
}

export interface DialOptions {
  /** Aborts the connection attempt. It has no effect once the connection is established. */
  readonly signal?: AbortSignal;
}

/** Opens a TCP connection to a target. Rejects with Node's usual errors, such as `ECONNREFUSED` or `ABORT_ERR`. */
export type Dial = (target: DialTarget, options?: DialOptions) => Promise<Socket>;

export interface NetworkAccess {
  readonly dial: Dial;
  /** Opens a UDP socket in the network, bound to an ephemeral port. */
  openDatagrams(type: SocketType): Promise<DatagramSocket>;
}

/** Opens a TCP connection from this process's network namespace. */
export const dialTcp: Dial = ({ host, port }, options) => connected(connect({ host, port, noDelay: true }), options);

/**
 * Connects to a host that an untrusted party specified, rejecting loopback and link-local addresses. The name is
 * resolved only once, so its address cannot change after the check.
 */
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

/**
 * Resolves a host name to its addresses. Rejects with the code `ADDRESS_FORBIDDEN` if any address is loopback,
 * link-local or another special address.
 */
export async function resolveRemoteAddresses(host: string): Promise<readonly LookupAddress[]> {
  const addresses = await lookup(host, { all: true });
  const forbidden = addresses.find(({ address }) => isForbiddenTarget(address, { onLoopback: false }));
  if (!forbidden) return addresses;
  throw new ForbiddenAddressError(forbidden.address, `${forbidden.address} is a loopback or link-local address`);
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
 * Prepares an open connection for use as the `socket` of a TLS client in an HTTPS request. Since Node 22, a request
 * rejects a socket that has unread bytes, which a fast server's handshake can cause. To delay the handshake, the socket
 * is marked as still connecting for one more event loop iteration.
 */
export function underHttps(connection: Duplex): Duplex {
  if (!(connection instanceof Socket)) return connection;
  deferToEventLoop(() => {
    if (!connection.destroyed) Object.assign(connection, { connecting: false }).emit('connect');
  });
  return Object.assign(connection, { connecting: true });
}

/** Opens TCP connections and UDP sockets in this process's network namespace. */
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

/** Tracks the nodes that are currently unreachable from this machine. */
export interface Suspects {
  /**
   * Returns the names and addresses of the unreachable nodes. A new set object is created whenever the contents change.
   */
  current(): ReadonlySet<string>;
  onChange(listener: () => void): void;
}
