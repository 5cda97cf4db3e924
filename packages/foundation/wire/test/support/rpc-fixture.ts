/**
 * A test fixture that starts either gRPC server implementation with handlers for the KV and Watch services, and
 * connects a client to it.
 */
import { type AddressInfo, type Server, createServer } from 'node:net';
import {
  type Channel,
  type GrpcEngine,
  type Handlers,
  type RpcServer,
  type RpcServerKind,
  type RpcServerOptions,
  type ServiceClient,
  connectService,
  createRpcServer,
  isRpcError,
  kvService,
  openChannel,
  watchService,
  largestMessageBytes,
} from '@flotilla/wire';

/** The part of a tap test object that a fixture needs in order to register its cleanup. */
export interface Teardown {
  teardown(callback: () => void | Promise<void>): void;
}

export interface ServiceHandlers {
  readonly kv?: Handlers<typeof kvService>;
  readonly watch?: Handlers<typeof watchService>;
}

export interface Bug {
  readonly path: string;
  readonly error: unknown;
}

export interface Fixture {
  readonly server: RpcServer;
  /** The TCP listener that accepts connections and passes them to `server`. */
  readonly listener: Server;
  readonly port: number;
  readonly channel: Channel;
  readonly kv: ServiceClient<typeof kvService>;
  readonly watch: ServiceClient<typeof watchService>;
  readonly bugs: Bug[];
}

/** Starts a gRPC server with the given handlers and connects a client to it. Both are closed when the test ends. */
export async function serve(
  test: Teardown,
  kind: RpcServerKind,
  handlers: ServiceHandlers,
  { engine = 'builtin', ...options }: RpcServerOptions & { readonly engine?: GrpcEngine } = {},
): Promise<Fixture> {
  const bugs: Bug[] = [];
  const server = createRpcServer(kind, {
    maxReceiveBytes: largestMessageBytes,
    onBug: (path, error) => void bugs.push({ path, error }),
    ...options,
  });
  server.add(kvService, handlers.kv ?? {});
  server.add(watchService, handlers.watch ?? {});
  const listener = createServer({ noDelay: true }, (socket) => server.accept(socket));
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
  const { port } = listener.address() as AddressInfo;
  const channel = openChannel({ target: `127.0.0.1:${port}`, maxReceiveBytes: largestMessageBytes, engine });
  test.teardown(async () => {
    channel.close();
    listener.close();
    await server.close(0);
  });
  const [kv, watch] = [connectService(channel, kvService), connectService(channel, watchService)];
  return { server, listener, port, channel, kv, watch, bugs };
}

/** Awaits a call. Returns its gRPC status code if it fails with an RpcError, and otherwise its result or error. */
export async function awaitCallStatus(call: Promise<unknown>): Promise<unknown> {
  try {
    return await call;
  } catch (error) {
    return isRpcError(error) ? error.status : error;
  }
}

export const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

export async function* iterate<T>(...items: T[]): AsyncGenerator<T> {
  for (const item of items) yield await Promise.resolve(item);
}

/** Iterates `items` and then stays open until the signal is aborted. */
export async function* iterateAndHold<T>(signal: AbortSignal, ...items: T[]): AsyncGenerator<T> {
  yield* items;
  await aborted(signal);
}

export function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve(), { once: true });
    if (signal.aborted) resolve();
  });
}

export async function collect<T>(responses: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const response of responses) all.push(response);
  return all;
}

/** Returns a promise together with the function that resolves it. */
export function deferred<T = void>(): { readonly promise: Promise<T>; resolve(value: T): void } {
  let resolve: (value: T) => void = () => undefined;
  const promise = new Promise<T>((given) => {
    resolve = given;
  });
  return { promise, resolve: (value) => resolve(value) };
}
