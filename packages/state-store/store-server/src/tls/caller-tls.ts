/**
 * The client side of TLS between members: provides the credentials for an outgoing connection, and verifies the other
 * member's certificate.
 */
import { isIP } from 'node:net';
import { type TLSSocket, checkServerIdentity, connect } from 'node:tls';
import type { Logger } from '@flotilla/base';
import type { ChannelContext } from '@flotilla/wire';
import { limitDialing } from './dial-timeout.ts';
import { serverNameProblem } from './certificate-check.ts';
import { type CredentialSource, type Credentials, openCredentials } from './credentials.ts';
import type { PeerTlsSettings } from './options.ts';

/** Timeout in milliseconds for the TLS handshake with another member. */
const handshakeTimeoutMs = 10_000;

export class CallerTls {
  readonly #credentials: CredentialSource;
  readonly #check: NonNullable<ChannelContext['checkServerIdentity']>;
  /** Whether to verify the other member's certificate. False when members use self-signed certificates. */
  readonly #verifies: boolean;

  /**
   * Loads the certificate, key and CA for outgoing peer connections.
   * @throws OperatingError `TLS_FILES` if a file is missing, or the key does not match the certificate.
   */
  constructor({ callerPair, ca, allowed, protocol }: PeerTlsSettings, logger: Logger) {
    this.#credentials = openCredentials({ pair: callerPair, ca, protocol }, logger);
    this.#verifies = ca !== undefined;
    this.#check = (host, certificate) => {
      if (!this.#verifies) return undefined;
      const problem = serverNameProblem(certificate, allowed);
      return problem === undefined ? checkServerIdentity(host, certificate) : new Error(problem);
    };
  }

  /** The current credentials, reloaded if the files have changed. The same object is returned until they change. */
  get credentials(): Credentials {
    return this.#credentials.current;
  }

  /** Returns the TLS options for a new gRPC channel that uses the given credentials. */
  channelContext({ context }: Credentials): ChannelContext {
    return { context, checkServerIdentity: this.#check, verifies: this.#verifies };
  }

  /**
   * Opens a TLS connection to a member, or rejects with the reason why that failed. If verification is on, no data is
   * sent before the member's certificate has been verified.
   */
  connect({ host, port }: { readonly host: string; readonly port: number }, signal: AbortSignal): Promise<TLSSocket> {
    return new Promise((resolve, reject) => {
      const socket = connect({
        host,
        port,
        secureContext: this.credentials.context,
        ALPNProtocols: ['h2'],
        // A TLS server name (SNI) must not be an IP address.
        ...(isIP(host) === 0 && { servername: host }),
        checkServerIdentity: (_, certificate) => this.#check(host, certificate),
        rejectUnauthorized: this.#verifies,
      });
      limitDialing(socket);
      const leave = (): void => {
        signal.removeEventListener('abort', abort);
        socket.setTimeout(0).off('timeout', silent).off('close', closed).off('error', fail);
      };
      const fail = (error: Error): void => {
        leave();
        // Swallow any later errors on this socket, because the promise is already rejected.
        socket.on('error', () => undefined).destroy();
        reject(error);
      };
      const abort = (): void => fail(new Error('the connection was aborted'));
      const closed = (): void => fail(new Error('the member closed the connection'));
      const silent = (): void => fail(new Error('the TLS handshake with the member timed out'));
      socket.once('error', fail).once('close', closed).setTimeout(handshakeTimeoutMs, silent);
      signal.addEventListener('abort', abort, { once: true });
      socket.once('secureConnect', () => {
        leave();
        socket.setNoDelay(true);
        resolve(socket);
      });
      if (signal.aborted) abort();
    });
  }
}
