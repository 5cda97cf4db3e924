/**
 * Opens connections to one other member, in plaintext or over TLS depending on its URL. TLS connections use the current
 * certificates.
 */
import type { TLSSocket } from 'node:tls';
import { OperatingError } from '@flotilla/base';
import { type Channel, openChannel } from '@flotilla/wire';
import type { CallerTls } from '../tls/caller-tls.ts';
import type { Credentials } from '../tls/credentials.ts';
import type { PeerAddress } from './peer-link.ts';
import { maxPeerMessageBytes } from './peer-service.ts';

export class PeerDialer {
  readonly #peer: Omit<PeerAddress, 'id'>;
  readonly #tls: CallerTls | undefined;
  #channel: Channel | undefined;
  #channelCredentials: Credentials | undefined;

  /** @param tls needed for a member whose URL is https */
  constructor(peer: Omit<PeerAddress, 'id'>, tls: CallerTls | undefined) {
    this.#peer = peer;
    this.#tls = peer.tls === true ? tls : undefined;
  }

  /** Opens a TLS connection. Returns undefined for clear text, which needs no preparation. */
  async connect(signal: AbortSignal): Promise<TLSSocket | undefined> {
    this.#checkTls();
    return await this.#tls?.connect(this.#peer, signal);
  }

  /**
   * Opens a new gRPC channel with its own connection. The caller must close it.
   * @throws OperatingError `PEER_TLS` if the peer's URL is https and this member has no peer certificate.
   */
  openChannel(): Channel {
    this.#checkTls();
    return this.#open(this.#tls?.credentials);
  }

  /**
   * The shared long-lived gRPC channel, which connects on demand. It is reopened after the certificates are reloaded.
   * @throws OperatingError `PEER_TLS` if the peer's URL is https and this member has no peer certificate.
   */
  get channel(): Channel {
    this.#checkTls();
    const credentials = this.#tls?.credentials;
    if (!this.#channel || credentials !== this.#channelCredentials) {
      this.closeChannel();
      this.#channel = this.#open(credentials);
      this.#channelCredentials = credentials;
    }
    return this.#channel;
  }

  /** Closes the shared channel. Calls in flight on it may still finish. */
  closeChannel(): void {
    this.#channel?.close();
    this.#channel = undefined;
  }

  #open(credentials: Credentials | undefined): Channel {
    const { host, port } = this.#peer;
    const target = `${host.includes(':') ? `[${host}]` : host}:${port}`;
    const tls = credentials && this.#tls?.channelContext(credentials);
    return openChannel({ target, maxReceiveBytes: maxPeerMessageBytes, ...(tls && { tls }) });
  }

  #checkTls(): void {
    if (this.#peer.tls !== true || this.#tls) return;
    const text =
      "the peer's URL is https, but this member has no peer certificate: set --peer-cert-file and --peer-key-file";
    throw new OperatingError('PEER_TLS', text);
  }
}
