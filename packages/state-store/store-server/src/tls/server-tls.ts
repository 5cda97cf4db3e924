/**
 * The server side of TLS: performs the handshake on accepted sockets, and closes connections whose client certificate
 * is not allowed. Each new connection uses the current content of the certificate files; existing connections are
 * unaffected by a reload.
 */
import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { type TLSSocket, createServer } from 'node:tls';
import { type Logger, type Warn, errorCodeOf, limitedWarnings, errorMessageOf, systemClock } from '@flotilla/base';
import { addressProblem, nameProblem } from './certificate-check.ts';
import { type CredentialSource, openCredentials } from './credentials.ts';
import type { TlsSettings } from './options.ts';
import { type RevocationList, openRevocationList } from './revocation.ts';

/** Milliseconds after which a client that has not finished its TLS handshake is disconnected. */
const handshakeTimeoutMs = 10_000;

/** The TLS settings and credentials with which either the client ports or the peer ports are served. */
export interface ServerTls {
  readonly settings: ServerTlsSettings;
  readonly endpoint: 'client' | 'peer';
  readonly credentials: CredentialSource;
  readonly revoked: RevocationList | undefined;
  readonly logger: Logger;
  /** Logs rate-limited warnings about rejected connections and failed handshakes. */
  readonly warn: Warn;
}

export interface ServerTlsSettings extends TlsSettings {
  /**
   * Whether a client's source address must match one of the subject alternative names in its certificate. Default:
   * false.
   */
  readonly checksAddress?: boolean;
}

/**
 * Loads the server certificate, key, CA and revocation list.
 * @throws OperatingError `TLS_FILES` if a file is missing, or the key does not match the certificate.
 */
export async function openServerTls(
  endpoint: ServerTls['endpoint'],
  settings: ServerTlsSettings,
  logger: Logger,
): Promise<ServerTls> {
  const credentials = openCredentials(settings, logger);
  const revoked = settings.crl === undefined ? undefined : await openRevocationList(settings.crl, logger);
  return { endpoint, settings, credentials, revoked, logger, warn: limitedWarnings(logger, systemClock) };
}

export interface AcceptorOptions {
  /** The application protocols to offer through ALPN, in order of preference. */
  readonly protocols: readonly string[];
  /** Receives each connection that passed the certificate checks. Other connections are closed. */
  readonly onSecure: (secured: TLSSocket) => void;
}

/**
 * Returns a function that performs the server-side TLS handshake on a socket. Any bytes already read from the socket
 * must have been pushed back.
 */
export function createAcceptor(tls: ServerTls, { protocols, onSecure }: AcceptorOptions): (socket: Socket) => void {
  const { settings, credentials, logger, warn } = tls;
  const rejected = `rejected connection on ${tls.endpoint} endpoint`;
  let used = credentials.current;
  const server = createServer({
    ...used.material,
    requestCert: settings.ca !== undefined,
    // Invalid client certificates are rejected in `admit` below instead, so that the reason can be logged.
    rejectUnauthorized: false,
    handshakeTimeout: handshakeTimeoutMs,
    ALPNProtocols: [...protocols],
  });
  const admit = async (secured: TLSSocket): Promise<void> => {
    secured.on('error', () => secured.destroy());
    const problem = settings.ca === undefined ? undefined : await problemOf(tls, secured);
    if (problem === undefined) return onSecure(secured);
    warn(rejected, { peer: peerOf(secured), reason: problem });
    secured.destroy();
  };
  server.on('secureConnection', (secured) => {
    admit(secured).catch((error: unknown) => {
      logger.error('failed to verify a connection', { peer: peerOf(secured), err: error });
      secured.destroy();
    });
  });
  server.on('tlsClientError', (error, secured) => {
    const fields = { peer: peerOf(secured), reason: errorMessageOf(error) };
    // Log only at debug level if the client hung up or sent nothing, because that is often just a port probe.
    const isSilent = ['ECONNRESET', 'ERR_TLS_HANDSHAKE_TIMEOUT'].includes(errorCodeOf(error) ?? '');
    if (isSilent) logger.debug('a TLS handshake was not completed', fields);
    else warn(rejected, fields);
    // Destroy the socket explicitly, because Node.js leaves it open after a handshake timeout (CVE-2026-73500).
    secured.destroy();
  });
  return (socket) => {
    const { current } = credentials;
    if (current !== used) server.setSecureContext(current.material);
    used = current;
    server.emit('connection', socket);
  };
}

/** Verifies a client's certificate. Returns the reason for rejecting the client, or undefined if it is allowed. */
async function problemOf({ settings, revoked }: ServerTls, secured: TLSSocket): Promise<string | undefined> {
  const { allowed, checksAddress = false } = settings;
  const certificate: X509Certificate | undefined = secured.getPeerX509Certificate();
  if (!certificate) return 'the client presented no certificate';
  if (!secured.authorized)
    return `the client's certificate is not trusted: ${errorMessageOf(secured.authorizationError)}`;
  const problem = revoked?.problem(certificate) ?? nameProblem(certificate, allowed);
  if (problem !== undefined || !checksAddress) return problem;
  return await addressProblem(certificate, secured.remoteAddress ?? '');
}

function peerOf({ remoteAddress = '', remotePort = 0 }: TLSSocket): string {
  return `${remoteAddress}:${remotePort}`;
}
