/**
 * The link to one other member: a stream of frames that is opened again whenever it ends. While there is none, messages
 * are dropped. A broken stream together with a port that refuses connections is reported as a dead process.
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
import { decodeValue, encodeFrames } from './frame.ts';
import { PeerDialer } from './peer-dialer.ts';
import { helloMetadata, peerService, removedText } from './peer-service.ts';
import type { PeerReceiver, SnapshotTransfer } from './transport.ts';

/** The most bytes that may wait for the other member. Further messages are dropped, which raft always allows. */
const maxWaitingBytes = 64 * 1024 * 1024;

export interface PeerAddress {
  readonly id: NodeId;
  readonly host: string;
  readonly port: number;
  /** Default: plaintext. */
  readonly tls?: boolean;
}

export interface PeerLinkOptions {
  readonly clusterId: bigint;
  readonly self: NodeId;
  readonly peer: PeerAddress;
  readonly receiver: PeerReceiver;
  /** For members whose URL is https. */
  readonly tls?: CallerTls | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  /** Called with the bytes of each frame that was queued. */
  readonly onSent: (bytes: number) => void;
  /** Called when messages can leave, and when they no longer can. */
  readonly onConnected: () => void;
  readonly onDisconnected: (how: Disconnection) => void;
}

/** `closed`: this member closed the connection on purpose. */
export type Disconnection = 'lost' | 'closed';

export class PeerLink {
  readonly #options: PeerLinkOptions;
  readonly #backoff: Backoff;
  readonly #dialer: PeerDialer;
  #stream: ClientStream<Uint8Array> | undefined;
  #welcome = false;
  #logged = '';

  constructor(options: PeerLinkOptions) {
    this.#options = options;
    this.#dialer = new PeerDialer(options.peer, options.tls);
    this.#backoff = createBackoff({ initialMs: 20, maxMs: 500, jitter: 0.5 }, options.randomness);
  }

  get connected(): boolean {
    return this.#welcome;
  }

  /** False when something was dropped. */
  send(frames: readonly Uint8Array[]): boolean {
    const stream = this.#stream;
    // Until the welcome has arrived, it is unknown whether the other member has lost part of its log.
    if (!stream || !this.#welcome) return false;
    for (const frame of frames) {
      const { waitingBytes } = stream;
      // A single frame above the bound still travels when nothing else waits.
      if (waitingBytes > 0 && waitingBytes + frame.length > maxWaitingBytes) return false;
      stream.writeNow(frame);
      this.#options.onSent(frame.length);
    }
    return true;
  }

  /** Calls back when the other end has answered; never when there is no connection. */
  ping(onAnswer: () => void): void {
    this.#stream?.ping(onAnswer);
  }

  async ask(question: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    if (!this.#stream) throw new Error('the member is not connected');
    const { channel } = this.#dialer;
    return await connectService(channel, peerService).Ask(question, { signal, metadata: this.#metadata() });
  }

  /** A snapshot has a connection of its own, so that heartbeats do not queue behind it. */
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

  /** Keeps the stream open until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { receiver, clock, peer } = this.#options;
    let wasConnected = false;
    while (!signal.aborted) {
      await this.#connection(signal);
      if (this.#welcome) {
        wasConnected = true;
        this.#options.onDisconnected(signal.aborted ? 'closed' : 'lost');
      }
      this.#welcome = false;
      if (signal.aborted) return;
      if (wasConnected && (await probePort(peer, signal)) === 'refused') receiver.dead(peer.id);
      await sleep(clock, this.#backoff.nextMs(), signal);
    }
  }

  /** One connection, from its beginning to its end. */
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

  /** The stream of frames, until it ends. */
  async #exchange(signal: AbortSignal): Promise<void> {
    const { host, port } = this.#options.peer;
    const socket = await this.#dialer.connect(signal);
    return new Promise((resolve, reject) => {
      this.#stream = openStream({
        host,
        port,
        ...(socket && { socket }),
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
    this.#welcome = true;
    this.#options.onConnected();
    this.#logged = '';
    this.#backoff.reset();
    receiver.alive(peer.id);
  }

  /**
   * Sends nothing to a member that has lost acknowledged entries. That member is told to stop when it connects to us.
   */
  #check(welcome: Uint8Array): void {
    const { receiver, peer } = this.#options;
    const { lastIndex } = decodeValue(welcome);
    const reason =
      typeof lastIndex === 'number' ? receiver.admit(peer.id, lastIndex) : 'unrecognized handshake response';
    if (reason !== undefined) throw new Error(reason);
  }

  #failed(error: unknown): void {
    const { receiver, self } = this.#options;
    if (isRpcError(error, StatusCode.DATA_LOSS)) receiver.expelled(error.message);
    if (isRpcError(error, StatusCode.PERMISSION_DENIED) && error.message === removedText(self)) receiver.removed();
    this.#logOnce('failed to connect to a peer', error);
  }

  /** A member that stays away is mentioned once for each reason. */
  #logOnce(message: string, error: unknown): void {
    const reason = `${message}: ${error === undefined ? '' : errorMessageOf(error)}`;
    if (reason === this.#logged) return;
    this.#logged = reason;
    const { peer, logger } = this.#options;
    const fields = { peer: peer.id.toString(16), address: `${peer.host}:${peer.port}` };
    logger.warn(message, error === undefined ? fields : { ...fields, reason: errorMessageOf(error) });
  }

  #metadata(): Readonly<Record<string, string>> {
    const { clusterId, self, peer, receiver } = this.#options;
    const [lastIndex, peerUrls] = [receiver.lastSyncedIndex(), receiver.peerUrls()];
    return helloMetadata({ clusterId, from: self, to: peer.id, lastIndex, peerUrls });
  }
}

/** `refused` is a definite answer of the other machine; anything else but success is `silent`. */
type PortState = 'open' | 'refused' | 'silent';

/** A refused connection is the second half of the evidence that a peer's process is dead. */
function probePort(address: { readonly host: string; readonly port: number }, signal: AbortSignal): Promise<PortState> {
  return new Promise((resolve) => {
    const socket = net.connect(address);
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
