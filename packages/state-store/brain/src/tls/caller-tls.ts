/**
 * The calling side of TLS between members: the credentials for a connection, and the checks of the other member's
 * certificate.
 */
import { isIP } from 'node:net';
import { type TLSSocket, checkServerIdentity, connect } from 'node:tls';
import type { Logger } from '@flotilla/base';
import type { ChannelContext } from '@flotilla/wire';
import { serverNameProblem } from './certificate-check.ts';
import { type CredentialSource, type Credentials, openCredentials } from './credentials.ts';
import type { PeerTlsSettings } from './options.ts';

/** A member that does not answer the handshake is given up after this time. */
const handshakeTimeoutMs = 10_000;

export class CallerTls {
  readonly #credentials: CredentialSource;
  readonly #check: NonNullable<ChannelContext['checkServerIdentity']>;
  /** False when members sign their own certificates: those are not verified. */
  readonly #verifies: boolean;

  /** @throws OperatingError `TLS_FILES` for files that are missing, or do not fit each other. */
  constructor({ callerPair, ca, allowed, protocol }: PeerTlsSettings, logger: Logger) {
    this.#credentials = openCredentials({ pair: callerPair, ca, protocol }, logger);
    this.#verifies = ca !== undefined;
    this.#check = (host, certificate) => {
      if (!this.#verifies) return undefined;
      const problem = serverNameProblem(certificate, allowed);
      return problem === undefined ? checkServerIdentity(host, certificate) : new Error(problem);
    };
  }

  /** The credentials in the files now. The object stays the same until the files change. */
  get credentials(): Credentials {
    return this.#credentials.current;
  }

  /** For a channel that is opened now. */
  channelContext({ context }: Credentials): ChannelContext {
    return { context, checkServerIdentity: this.#check, verifies: this.#verifies };
  }

  /**
   * Connects to a member. If certificates are verified, nothing is sent before the member's certificate has passed.
   * Rejects with the reason.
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
      const leave = (): void => {
        signal.removeEventListener('abort', abort);
        socket.setTimeout(0).off('timeout', silent).off('close', closed).off('error', fail);
      };
      const fail = (error: Error): void => {
        leave();
        // Later errors of this connection change nothing: it is refused already.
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
