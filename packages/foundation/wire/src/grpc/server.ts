/** The built-in gRPC server. It serves service tables on top of the HTTP/2 implementation in `http2/`. */
import type { Duplex } from 'node:stream';
import { behindPromises } from '@flotilla/base';
import { openHttpCall } from '../http/call.ts';
import { type HttpHead, readHttpHead } from '../http/request.ts';
import { ServerConnection } from '../http2/connection.ts';
import { Flusher } from '../http2/flusher.ts';
import { type ConnectionLimits, defaultLimits } from '../http2/limits.ts';
import { SlabPool } from '../http2/output.ts';
import { ReadSlice } from '../http2/read-slice.ts';
import type { RequestHead } from '../http2/request-head.ts';
import type { Application } from '../http2/requests.ts';
import type { Http2Stream, StreamReceiver } from '../http2/stream.ts';
import type { RpcServer, RpcServerOptions } from '../rpc/server.ts';
import type { Handlers, Method, ServiceTable } from '../rpc/service.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { failureBlock } from './answers.ts';
import { ServerCallContext } from './call-context.ts';
import { CallHost } from './host.ts';
import { MethodTable, type MountedMethod } from './methods.ts';
import { type Route, isCall, readRoute } from './route.ts';
import { StreamCall } from './stream-call.ts';
import { UnaryCall } from './unary-call.ts';

/** The parsed headers of a request: a `Route` for a gRPC call, or an `HttpHead` for a plain HTTP request. */
type Asked = Route | HttpHead;
type Connection = ServerConnection<Asked>;

const headersTooLarge = failureBlock(
  new RpcError(StatusCode.RESOURCE_EXHAUSTED, 'grpc: the header list is larger than allowed'),
  { alone: true },
);

/** The number of times that connections are checked for progress during each `staleMs` period. */
const looksPerStaleTime = 4;

/** The stream receiver for a rejected call. It ignores all further data and events. */
const deaf: StreamReceiver = {
  onData: () => undefined,
  onEnd: () => undefined,
  onClosed: () => undefined,
  onWritable: () => undefined,
};

export class FlotillaServer implements RpcServer, Application<Asked> {
  readonly #methods: MethodTable;
  readonly #host: CallHost;
  readonly #limits: ConnectionLimits;
  readonly #onBug: (error: unknown) => void;
  readonly #slabs = new SlabPool();
  readonly #flusher = new Flusher(behindPromises);
  readonly #connections = new Set<Connection>();
  readonly #budget: RpcServerOptions['budget'];
  readonly #readSlice: ReadSlice | undefined;
  readonly #admit: RpcServerOptions['admit'];
  readonly #onRequest: RpcServerOptions['onRequest'];
  readonly #looking: NodeJS.Timeout | undefined;
  #onIdle: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: RpcServerOptions) {
    this.#methods = new MethodTable(options);
    this.#host = new CallHost(options);
    this.#onBug = (error) => options.onBug?.('', error);
    const { maxReceiveBytes } = this.#host;
    this.#limits = {
      ...defaultLimits,
      maxConcurrentStreams: options.maxConcurrentStreams ?? defaultLimits.maxConcurrentStreams,
      maxHeldBytes: Math.max(defaultLimits.maxHeldBytes, 2 * maxReceiveBytes),
      keepaliveMs: options.keepaliveMs ?? defaultLimits.keepaliveMs,
      keepaliveTimeoutMs: options.keepaliveTimeoutMs ?? defaultLimits.keepaliveTimeoutMs,
      minPingIntervalMs: options.minPingIntervalMs ?? defaultLimits.minPingIntervalMs,
    };
    this.#budget = options.budget;
    if (options.readSliceMs !== undefined) this.#readSlice = new ReadSlice(options.readSliceMs);
    this.#admit = options.admit;
    this.#onRequest = options.onRequest;
    const { staleMs } = options;
    if (staleMs !== undefined) this.#looking = setInterval(() => this.#look(), staleMs / looksPerStaleTime).unref();
  }

  add<T extends ServiceTable>(table: T, handlers: Handlers<T>): void {
    this.#methods.add(table, handlers);
  }

  accept(socket: Duplex, limits?: Pick<ConnectionLimits, 'maxConcurrentStreams'>): void {
    if (this.#closing) {
      socket.destroy();
      return;
    }
    const connection: Connection = new ServerConnection({
      socket,
      application: this,
      limits: limits ? { ...this.#limits, ...limits } : this.#limits,
      slabs: this.#slabs,
      flusher: this.#flusher,
      budget: this.#budget,
      readSlice: this.#readSlice,
      onClosed: () => this.#closed(connection),
      onBug: this.#onBug,
    });
    this.#connections.add(connection);
    if (!connection.taking) this.#closed(connection);
  }

  backlogMs(): number {
    return this.#readSlice?.backlogMs ?? 0;
  }

  refuseEarly({ path }: Method, refusal: () => RpcError | undefined): void {
    const mounted = this.#methods.find(path);
    if (mounted instanceof RpcError) throw mounted;
    mounted.refusal = refusal;
  }

  shutDownConnections(): void {
    for (const connection of this.#connections) connection.shutDown();
  }

  close(graceMs: number): Promise<void> {
    return (this.#closing ??= this.#close(graceMs));
  }

  route(head: RequestHead): Asked {
    return this.#onRequest && !isCall(head) ? readHttpHead(head) : readRoute(head, this.#methods);
  }

  open(stream: Http2Stream, asked: Asked): StreamReceiver {
    if ('mounted' in asked) return this.#openCall(stream, asked);
    return this.#onRequest ? openHttpCall(stream, asked, this.#onRequest) : deaf;
  }

  #openCall(stream: Http2Stream, route: Route): StreamReceiver {
    const { mounted } = route;
    if (!mounted) {
      stream.sendTrailers(route.rejection);
      return deaf;
    }
    const context = new ServerCallContext(stream, route);
    if (this.#admit && !this.#isAdmitted(this.#admit, stream, { context, mounted, route })) return deaf;
    if (mounted.kind === 'unary') return new UnaryCall(this.#host, { stream, route, mounted, context });
    const call = new StreamCall(this.#host, { stream, route, mounted, context });
    stream.receiver = call;
    call.begin();
    return call;
  }

  refuseHeaders(stream: Http2Stream): void {
    stream.sendTrailers(headersTooLarge);
  }

  /**
   * Runs the `admit` hook and returns true if it accepts the call. If the hook throws, the error is sent to the client
   * and the result is false.
   */
  #isAdmitted(
    admit: NonNullable<RpcServerOptions['admit']>,
    stream: Http2Stream,
    {
      context,
      mounted,
      route,
    }: { readonly context: ServerCallContext; readonly mounted: MountedMethod; readonly route: Route },
  ): boolean {
    try {
      stream.onOver = admit(context, mounted.method, route.fields);
      return true;
    } catch (error) {
      stream.sendTrailers(failureBlock(this.#host.statusOf(mounted, error), { alone: true }));
      return false;
    }
  }

  #look(): void {
    for (const connection of this.#connections) connection.endStale(looksPerStaleTime);
  }

  async #close(graceMs: number): Promise<void> {
    clearInterval(this.#looking);
    const idle = new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
    this.shutDownConnections();
    if (this.#connections.size > 0) {
      const timer = setTimeout(() => this.#destroyAll(), graceMs);
      await idle;
      clearTimeout(timer);
    }
    this.#host.deadlines.close();
  }

  #destroyAll(): void {
    for (const connection of this.#connections) connection.destroy();
  }

  #closed(connection: Connection): void {
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#onIdle?.();
  }
}
