/** Opens the socket for a gRPC channel, over TCP or a Unix socket, with or without TLS. */
import { type Socket, connect as connectPlain, isIP } from 'node:net';
import {
  type ConnectionOptions,
  type SecureContext,
  connect as connectTls,
  createSecureContext,
  checkServerIdentity as defaultCheck,
} from 'node:tls';

/** The PEM-encoded CA bundle, client certificate and key for a channel's TLS connection. */
export interface ChannelTls {
  readonly ca: string | Uint8Array;
  readonly cert?: string | Uint8Array;
  readonly key?: string | Uint8Array;
  /** The name to verify the server's certificate against, instead of the target's host. */
  readonly serverName?: string;
}

/** A function is called for each new connection, and must not throw. */
export type RenewableTls = ChannelTls | (() => ChannelTls);

/** TLS settings for a channel that use an existing `SecureContext` instead of PEM data. */
export interface ChannelContext {
  readonly context: SecureContext;
  /** Returns an error if the server's certificate is not valid for `host`. Default: Node's own check. */
  readonly checkServerIdentity?: NonNullable<ConnectionOptions['checkServerIdentity']>;
  /** If true, the server's certificate must be signed by one of the context's CAs. Default: true. */
  readonly verifies?: boolean;
}

export type SocketAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/**
 * Returns a function that opens a new connection to a target each time it is called.
 * @param target the server's address, as `host:port` or `unix:PATH`
 */
export function connectorTo(target: string, tls: ChannelTls | ChannelContext | undefined): () => Socket {
  const address = parseSocketAddress(target);
  if (!tls) return () => connectPlain({ ...address, noDelay: true });
  const options = { ...address, ...channelTlsOptions(address, tls) };
  return () => {
    const socket = connectTls(options);
    return socket.once('secureConnect', () => socket.setNoDelay(true));
  };
}

/** Returns the `tls.connect` options for a channel to `address`. The host and port are not included. */
export function channelTlsOptions(address: SocketAddress, tls: ChannelTls | ChannelContext): ConnectionOptions {
  const { context, check, serverName, verifies } = 'context' in tls ? ofContext(tls) : ofMaterial(tls);
  const host = serverName ?? ('host' in address ? address.host : 'localhost');
  return {
    secureContext: context,
    ALPNProtocols: ['h2'],
    // A TLS server name (SNI) must not be an IP address (RFC 6066, section 3).
    ...(isIP(host) === 0 && { servername: host }),
    checkServerIdentity: (_, certificate) => check(host, certificate),
    rejectUnauthorized: verifies,
  };
}

interface Material {
  readonly context: SecureContext;
  readonly check: NonNullable<ConnectionOptions['checkServerIdentity']>;
  readonly serverName: string | undefined;
  readonly verifies: boolean;
}

function ofContext({ context, checkServerIdentity = defaultCheck, verifies = true }: ChannelContext): Material {
  return { context, check: checkServerIdentity, serverName: undefined, verifies };
}

function ofMaterial({ ca, cert, key, serverName }: ChannelTls): Material {
  const context = createSecureContext({ ca: bytes(ca), cert: bytes(cert), key: bytes(key) });
  return { context, check: defaultCheck, serverName, verifies: true };
}

function bytes(pem: string | Uint8Array | undefined): Buffer | undefined {
  return pem === undefined ? undefined : Buffer.from(pem);
}

export function parseSocketAddress(target: string): SocketAddress {
  if (target.startsWith('unix:')) return { path: target.slice('unix:'.length).replace(/^\/\/(?=\/)/, '') };
  const at = target.lastIndexOf(':');
  const host = target.slice(0, at);
  return { host: host.startsWith('[') ? host.slice(1, -1) : host, port: Number(target.slice(at + 1)) };
}
