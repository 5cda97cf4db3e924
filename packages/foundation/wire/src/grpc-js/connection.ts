/**
 * Implements a client connection with `@grpc/grpc-js`. Each connection is one grpc-js channel, which is closed as soon
 * as it leaves the READY state. Flotilla's own channel (`grpc/channel.ts`) handles reconnecting, which lets it tell
 * when a call was never sent. grpc-js's retries, service configs and proxy environment variables are not used. This
 * file depends on grpc-js's `experimental` API and on some of its error messages, so the version is pinned and
 * `test/channel.test.ts` checks both.
 *
 * There is one difference from the built-in engine: when a stream ends with an error, grpc-js discards the messages
 * that it has not yet delivered. The caller then sees only a prefix of the stream, as it would after a lost connection.
 */
import type { Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { type Timer, startTimer, deferToEventLoop } from '@flotilla/base';
import type * as grpcjs from '@grpc/grpc-js';
import { toStatusCode } from '../grpc/answer-status.ts';
import type { AnswerTaker } from '../grpc/answer.ts';
import {
  type CallConnection,
  type CallStream,
  type EncodedHead,
  type KeepaliveOptions,
  handshakeTimeoutMs,
} from '../grpc/call-connection.ts';
import { timeoutText } from '../grpc/deadlines.ts';
import type { ConnectionUser } from '../http2/client-connection.ts';
import { messagePrefixBytes } from '../http2/protocol.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import type { SocketAddress } from '../sockets/channel-socket.ts';
import { library } from './library.cts';

export interface GrpcJsConnectionOptions extends KeepaliveOptions {
  readonly address: SocketAddress;
  readonly authority: string;
  /** The TLS options, or undefined for a plaintext connection. */
  readonly tls: ConnectionOptions | undefined;
  readonly maxReceiveBytes: number;
}

/** The HTTP/2 flow-control window. With the default of 64 KiB, a large list response would need many round trips. */
const flowControlWindowBytes = 1024 * 1024;

export class GrpcJsConnection implements CallConnection {
  /**
   * Always true, because Node's `http2` module itself queues calls that exceed the server's limit on concurrent
   * streams.
   */
  readonly hasCapacity = true;
  readonly #grpc = library();
  readonly #channel: grpcjs.Channel;
  readonly #user: ConnectionUser;
  /** The timer for the connect timeout. It also keeps the process alive while connecting. */
  readonly #connectTimer: Timer;
  readonly #dial = new AbortController();
  #socket: Socket | undefined;
  #calls = 0;
  #state: 'open' | 'draining' | 'closed' = 'open';

  constructor(options: GrpcJsConnectionOptions, user: ConnectionUser) {
    const { address, authority, tls, maxReceiveBytes, keepaliveMs, keepaliveTimeoutMs } = options;
    const grpc = this.#grpc;
    grpc.experimental.registerResolver(resolverScheme, FixedResolver);
    this.#user = user;
    this.#channel = new grpc.Channel(`${resolverScheme}:${authority}`, this.#credentials(tls), {
      // grpc-js passes this address object to `net.connect`. Adding a signal to it is the only way to abort a pending
      // TCP handshake.
      [addressOption]: { ...address, signal: this.#dial.signal },
      'grpc.enable_http_proxy': 0,
      'grpc.enable_retries': 0,
      'grpc.enable_channelz': 0,
      'grpc.use_local_subchannel_pool': 1,
      'grpc.keepalive_time_ms': keepaliveMs,
      'grpc.keepalive_timeout_ms': keepaliveTimeoutMs,
      'grpc.max_receive_message_length': maxReceiveBytes,
      'grpc-node.flow_control_window': flowControlWindowBytes,
    });
    // Enforce a connect timeout here, because grpc-js does not have one.
    this.#connectTimer = startTimer(handshakeTimeoutMs, () => this.destroy(new Error('timed out while connecting')));
    this.#watch(this.#channel.getConnectivityState(true));
  }

  startCall({ path, timeoutMs, metadata = {} }: EncodedHead, taker: AnswerTaker): CallStream {
    const headers = new this.#grpc.Metadata();
    for (const [key, value] of Object.entries(metadata)) {
      headers.set(key, key.endsWith('-bin') ? Buffer.from(value, 'base64') : value);
    }
    // Send the timeout only as a header. Flotilla's channel enforces the deadline, so grpc-js does not need a timer for
    // it.
    if (timeoutMs !== undefined) headers.set('grpc-timeout', timeoutText(timeoutMs));
    const call = this.#createCall(path);
    this.#calls++;
    call.start(headers, {
      onReceiveMetadata: () => undefined,
      onReceiveMessage: (message: Buffer) => deliver(message, taker),
      onReceiveStatus: (status) => {
        this.#calls--;
        taker.ended(errorOf(status));
        if (this.#state === 'draining') this.closeWhenIdle();
      },
    });
    call.startRead();
    return new GrpcJsStream(call, taker);
  }

  closeWhenIdle(): void {
    if (this.#state === 'open') this.#state = 'draining';
    if (this.#calls === 0) this.#close();
  }

  destroy(reason: Error): void {
    this.#close();
    this.#user.onLeaving(reason);
  }

  #close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#connectTimer.cancel();
    this.#channel.close();
    // Destroy the socket or abort the dial explicitly. grpc-js would leave a connection attempt running, and would wait
    // forever for a dead peer to close its side.
    if (this.#socket) return void this.#socket.destroy();
    // Abort in the next event loop iteration. grpc-js may be about to call `net.connect`, which ignores a signal that
    // is already aborted.
    deferToEventLoop(() => this.#dial.abort());
  }

  #createCall(path: string): grpcjs.experimental.CallStream {
    return this.#channel.createCall(path, Infinity, undefined, null, 0);
  }

  /**
   * Watches the grpc-js channel's state as it moves from IDLE or CONNECTING to READY. Any other transition drains or
   * fails the connection.
   */
  #watch(previous: grpcjs.connectivityState): void {
    const { CONNECTING, READY, TRANSIENT_FAILURE } = this.#grpc.connectivityState;
    this.#channel.watchConnectivityState(previous, Infinity, () => {
      if (this.#state !== 'open') return;
      const state = this.#channel.getConnectivityState(false);
      if (state === TRANSIENT_FAILURE) return this.#reportFailure();
      if (previous === READY || (state !== CONNECTING && state !== READY)) {
        this.closeWhenIdle();
        return this.#user.onLeaving(closedError());
      }
      this.#watch(state);
      if (state !== READY) return;
      this.#connectTimer.cancel();
      this.#user.onReady();
    });
  }

  /**
   * Destroys the connection with the reason why connecting failed. grpc-js exposes that reason only in the status of a
   * call, so this starts a dummy call, which fails locally.
   */
  #reportFailure(): void {
    this.#createCall('/').start(new this.#grpc.Metadata(), {
      onReceiveMetadata: () => undefined,
      onReceiveMessage: () => undefined,
      onReceiveStatus: ({ details }) => this.destroy(new Error(details.replace(connectFailurePadding, ''))),
    });
  }

  /**
   * Creates custom channel credentials that set up TLS directly. grpc-js's built-in TLS credentials would send an IP
   * address as the server name (SNI), which Node has deprecated.
   */
  #credentials(tls: ConnectionOptions | undefined): grpcjs.ChannelCredentials {
    const { CallCredentials, ChannelCredentials } = this.#grpc;
    const connector: grpcjs.experimental.SecureConnector = {
      connect: (tcp) =>
        new Promise((resolve, reject) => {
          // The socket needs no cleanup here, because grpc-js destroys it when this promise rejects.
          if (this.#state === 'closed') return reject(closedError());
          const secure = tls !== undefined;
          const socket = secure ? connectTls({ ...tls, socket: tcp }) : tcp;
          this.#socket = socket;
          socket.on('error', reject);
          if (secure) socket.once('secureConnect', () => resolve({ socket, secure }));
          else resolve({ socket, secure });
        }),
      // Reject once the connection is closed. After a failed attempt, grpc-js would otherwise dial again when its
      // backoff ends, even on a closed channel.
      waitForReady: () => (this.#state === 'closed' ? Promise.reject(closedError()) : Promise.resolve()),
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
    return new (class extends ChannelCredentials {
      _isSecure = (): boolean => tls !== undefined;
      _equals = (other: grpcjs.ChannelCredentials): boolean => other === this;
      _createSecureConnector = (): grpcjs.experimental.SecureConnector => connector;
    })();
  }
}

/**
 * Adapts a grpc-js call to the `CallStream` interface. grpc-js reads and writes one message at a time, so flow control
 * counts messages instead of bytes.
 */
class GrpcJsStream implements CallStream {
  writable = true;
  readonly #call: grpcjs.experimental.CallStream;
  readonly #taker: AnswerTaker;

  constructor(call: grpcjs.experimental.CallStream, taker: AnswerTaker) {
    this.#call = call;
    this.#taker = taker;
  }

  sendMessage(message: Uint8Array): void {
    this.writable = false;
    const callback = (): void => {
      this.writable = true;
      this.#taker.onWritable();
    };
    this.#call.sendMessageWithContext({ callback }, Buffer.from(message.buffer, message.byteOffset, message.length));
  }

  sendLastMessage(message: Uint8Array): void {
    this.sendMessage(message);
    this.endRequest();
  }

  endRequest(): void {
    this.#call.halfClose();
  }

  consumed(): void {
    this.#call.startRead();
  }

  reset(): void {
    this.#call.cancelWithStatus(StatusCode.CANCELLED, 'call was cancelled');
  }
}

function closedError(): Error {
  return new Error('the connection was closed');
}

function deliver(message: Buffer, taker: AnswerTaker): void {
  const bytes = messagePrefixBytes + message.length;
  try {
    taker.take(message, bytes);
  } catch (error) {
    return taker.ended(error);
  }
  taker.taken(bytes);
}

/** Matches the boilerplate that grpc-js adds before and after the cause of a failed connection attempt. */
const connectFailurePadding = /^No connection established\. Last error: (Error: )?|\.? Resolution note: $/g;

/**
 * Patterns for the grpc-js error messages that mean "the call was never sent" and "the connection broke". Only the
 * wording identifies these cases, and grpc-js reports a broken connection as INTERNAL.
 */
const neverSentText = /^(Stream refused by server$|Failed to start HTTP\/2 stream)/;
const brokenConnectionText = /^Received RST_STREAM with code 2 triggered by internal client error/;

function errorOf({ code, details, metadata }: grpcjs.StatusObject): RpcError | undefined {
  const status = toStatusCode(code);
  if (status === StatusCode.OK) return undefined;
  metadata.remove('content-type');
  const wasNeverSent = neverSentText.test(details);
  const isLost = wasNeverSent || brokenConnectionText.test(details);
  return new RpcError(isLost ? StatusCode.UNAVAILABLE : status, details, { trailers: metadata.getMap(), wasNeverSent });
}

const resolverScheme = 'flotilla';
const addressOption = 'flotilla.address';

/**
 * A grpc-js resolver that returns the single address given in the channel's options. If that is a host name, Node
 * resolves it when connecting.
 */
class FixedResolver implements grpcjs.experimental.Resolver {
  readonly #listener: grpcjs.experimental.ResolverListener;
  /**
   * The address that has yet to be passed to the listener. It becomes undefined after delivery, or when the channel is
   * closed.
   */
  #pending: grpcjs.experimental.SubchannelAddress | undefined;

  constructor(_: unknown, listener: grpcjs.experimental.ResolverListener, options: grpcjs.ChannelOptions) {
    this.#listener = listener;
    this.#pending = options[addressOption] as grpcjs.experimental.SubchannelAddress;
  }

  static getDefaultAuthority({ path }: grpcjs.experimental.GrpcUri): string {
    return path;
  }

  updateResolution(): void {
    process.nextTick(() => {
      if (!this.#pending) return;
      const endpoints = [{ addresses: [this.#pending] }];
      this.#pending = undefined;
      this.#listener({ ok: true, value: endpoints }, {}, null, '');
    });
  }

  /** Cancels the pending resolution, because delivering the address late would make the closed channel connect. */
  destroy(): void {
    this.#pending = undefined;
  }
}
