/**
 * The outgoing link to one other member: a stream of frames that is reopened whenever it ends. Messages are dropped
 * while the stream is down. If the stream breaks and the peer's port refuses connections, the peer's process is
 * reported as dead.
 */
import net from 'node:net';
import {
  type Backoff,
  type Clock,
  type Logger,
  type Randomness,
  errorCodeOf,
  createBackoff,
  errorMessageOf,
  sleep,
} from '@flotilla/base';
import type { NodeId } from '@flotilla/raft';
import { type ClientStream, StatusCode, connectService, isRpcError, openStream } from '@flotilla/wire';
import type { CallerTls } from '../tls/caller-tls.ts';
import { limitDialing } from '../tls/dial-timeout.ts';
import { decodeValue, encodeFrames } from './frame.ts';
import { PeerDialer } from './peer-dialer.ts';
import { helloMetadata, peerService, removedText } from './peer-service.ts';
import type { PeerReceiver, SnapshotTransfer } from './transport.ts';

/** Maximum number of bytes queued for the peer. Further messages are dropped, which Raft tolerates. */
const maxWaitingBytes = 64 * 1024 * 1024;

export interface PeerAddress {
  readonly id: NodeId;
  readonly host: string;
  readonly port: number;
  /** Whether to connect over TLS. Default: false. */
  readonly tls?: boolean;
}

export interface PeerLinkOptions {
  readonly clusterId: bigint;
  readonly self: NodeId;
  readonly runId: string;
  readonly peer: PeerAddress;
  readonly receiver: PeerReceiver;
  /** The TLS configuration, needed if the peer's URL is https. */
  readonly tls?: CallerTls | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  /** Called with the size in bytes of each frame that was queued. */
  readonly onSent: (bytes: number) => void;
  /** Called when the link is ready to send messages. `onDisconnected` is called when it no longer is. */
  readonly onConnected: () => void;
  readonly onDisconnected: (how: Disconnection) => void;
}

/** How a connection ended: `lost` unexpectedly, or `closed` on purpose by this member. */
export type Disconnection = 'lost' | 'closed';

export class PeerLink {
  readonly #options: PeerLinkOptions;
  readonly #backoff: Backoff;
  readonly #dialer: PeerDialer;
  #stream: ClientStream<Uint8Array> | undefined;
  #welcome = false;
  #logged = '';
  /** The peer's run ID in the latest handshake, in either direction. */
  #peerRunId: unknown;
  /** Ends the current connection or the wait for the next one. */
  #attempt = new AbortController();

  constructor(options: PeerLinkOptions) {
    this.#options = options;
    this.#dialer = new PeerDialer(options.peer, options.tls);
    this.#backoff = createBackoff({ initialMs: 20, maxMs: 500, jitter: 0.5 }, options.randomness);
  }

  get connected(): boolean {
    return this.#welcome;
  }

  /** Queues frames for the peer. Returns false if any frame was dropped. */
  send(frames: readonly Uint8Array[]): boolean {
    const stream = this.#stream;
    // Send nothing before the peer's handshake response (the "welcome") arrives, because it shows whether the peer has
    // lost part of its log.
    if (!stream || !this.#welcome) return false;
    for (const frame of frames) {
      const { waitingBytes } = stream;
      // A frame larger than the limit is still sent if the queue is empty.
      if (waitingBytes > 0 && waitingBytes + frame.length > maxWaitingBytes) return false;
      stream.writeNow(frame);
      this.#options.onSent(frame.length);
    }
    return true;
  }

  /**
   * Sends an HTTP/2 ping, and calls `onAnswer` when the peer acknowledges it. Does nothing if there is no connection.
   */
  ping(onAnswer: () => void): void {
    this.#stream?.ping(onAnswer);
  }

  async ask(question: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    if (!this.#stream) throw new Error('the member is not connected');
    const { channel } = this.#dialer;
    return await connectService(channel, peerService).Ask(question, { signal, metadata: this.#metadata() });
  }

  /**
   * Streams a snapshot to the peer. It uses a separate connection, so that heartbeats do not queue behind the snapshot.
   */
  async sendSnapshot({ message, chunks }: SnapshotTransfer, signal: AbortSignal): Promise<void> {
    const channel = this.#dialer.openChannel();
    async function* frames(): AsyncGenerator<Uint8Array, void> {
      yield* encodeFrames([message]);
      yield* chunks;
    }
    try {
      const answers = connectService(channel, peerService).Snapshot(frames(), { signal, metadata: this.#metadata() });
      let taken = false;
      for await (const _ of answers) taken = true;
      if (!taken) throw new Error('the snapshot was rejected');
    } finally {
      channel.close();
    }
  }

  /**
   * Reconnects at once if the peer has restarted. A host that vanishes closes no connection, so this link would otherwise
   * keep sending to the peer's old address until a keepalive ping times out.
   */
  greeted(runId: string): void {
    if (runId === this.#peerRunId) return;
    this.#peerRunId = runId;
    this.#backoff.reset();
    this.#attempt.abort();
  }

  /** Keeps the stream to the peer open, reconnecting with backoff, until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { receiver, clock, peer } = this.#options;
    let wasConnected = false;
    signal.addEventListener('abort', () => this.#attempt.abort(), { once: true });
    while (!signal.aborted) {
      this.#attempt = new AbortController();
      const attempt = this.#attempt.signal;
      await this.#connection(attempt);
      if (this.#welcome) {
        wasConnected = true;
        this.#options.onDisconnected(signal.aborted ? 'closed' : 'lost');
      }
      this.#welcome = false;
      if (signal.aborted) return;
      if (wasConnected && (await probePort(peer, attempt)) === 'refused') receiver.dead(peer.id);
      // oxlint-disable-next-line mechanisms/no-sleep-loop -- a peer's restart resets the backoff and ends the pause
      await sleep(clock, this.#backoff.nextMs(), attempt);
    }
  }

  /** Runs one connection until it ends, then logs the reason and reports the peer as unreachable. */
  async #connection(signal: AbortSignal): Promise<void> {
    try {
      await this.#exchange(signal);
      this.#logOnce('lost the connection to a peer', undefined);
    } catch (error) {
      if (!signal.aborted) this.#failed(error);
    } finally {
      this.#stream = undefined;
      this.#dialer.closeChannel();
      this.#options.receiver.unreachable(this.#options.peer.id);
    }
  }

  /** Opens the Exchange stream to the peer, and settles when the stream ends. */
  async #exchange(signal: AbortSignal): Promise<void> {
    const { host, port } = this.#options.peer;
    const socket = await this.#dialer.connect(signal);
    return new Promise((resolve, reject) => {
      this.#stream = openStream({
        host,
        port,
        socket: socket ?? limitDialing(net.connect({ host, port, noDelay: true })),
        method: peerService.Exchange,
        metadata: this.#metadata(),
        signal,
        onMessage: (welcome) => this.#welcomed(welcome),
        onEnd: (error) => (error ? reject(error) : resolve()),
      });
    });
  }

  #welcomed(welcome: Uint8Array): void {
    const { receiver, peer } = this.#options;
    this.#check(welcome);
    this.#peerRunId = decodeValue(welcome)['runId'];
    this.#welcome = true;
    this.#options.onConnected();
    this.#logged = '';
    this.#backoff.reset();
    receiver.alive(peer.id);
  }

  /**
   * Checks the peer's handshake response, and throws if the peer has lost entries that it had acknowledged, so that
   * nothing is sent to it. That peer is told to stop when it connects to this member.
   */
  #check(welcome: Uint8Array): void {
    const { receiver, peer } = this.#options;
    const { term, lastIndex } = decodeValue(welcome);
    const reason =
      typeof term === 'number' && typeof lastIndex === 'number'
        ? receiver.admit(peer.id, { term, lastIndex })
        : 'unrecognized handshake response';
    if (reason !== undefined) throw new Error(reason);
  }

  #failed(error: unknown): void {
    const { receiver, self } = this.#options;
    if (isRpcError(error, StatusCode.DATA_LOSS)) receiver.expelled(error.message);
    // oxlint-disable-next-line mechanisms/no-error-text -- the peer protocol defines this text
    if (isRpcError(error, StatusCode.PERMISSION_DENIED) && error.message === removedText(self)) receiver.removed();
    this.#logOnce('failed to connect to a peer', error);
  }

  /**
   * Logs a connection warning unless it repeats the previous one, so that a peer that stays down does not flood the
   * log.
   */
  #logOnce(message: string, error: unknown): void {
    const reason = `${message}: ${error === undefined ? '' : errorMessageOf(error)}`;
    if (reason === this.#logged) return;
    this.#logged = reason;
    const { peer, logger } = this.#options;
    const fields = { peer: peer.id.toString(16), address: `${peer.host}:${peer.port}` };
    logger.warn(message, error === undefined ? fields : { ...fields, reason: errorMessageOf(error) });
  }

  #metadata(): Readonly<Record<string, string>> {
    const { clusterId, self, runId, peer, receiver } = this.#options;
    return helloMetadata({
      ...receiver.greeting(),
      clusterId,
      from: self,
      to: peer.id,
      runId,
      peerUrls: receiver.peerUrls(),
    });
  }
}

/**
 * The result of probing a port. `refused` means that the other machine answered with ECONNREFUSED; `silent` covers
 * timeouts and all other errors.
 */
type PortState = 'open' | 'refused' | 'silent';

/**
 * Tries to connect to a peer's port. A refused connection after a broken stream indicates that the peer's process is
 * dead.
 */
function probePort(address: { readonly host: string; readonly port: number }, signal: AbortSignal): Promise<PortState> {
  return new Promise((resolve) => {
    const socket = limitDialing(net.connect(address));
    const finish = (state: PortState): void => {
      signal.removeEventListener('abort', abort);
      socket.destroy();
      resolve(state);
    };
    const abort = (): void => finish('silent');
    socket.once('connect', () => finish('open'));
    socket.once('error', (error) => finish(errorCodeOf(error) === 'ECONNREFUSED' ? 'refused' : 'silent'));
    socket.setTimeout(1000, () => finish('silent'));
    signal.addEventListener('abort', abort, { once: true });
    if (signal.aborted) abort();
  });
}
