/**
 * The JSON gateway, which serves the gRPC handlers over HTTP/1.1 and WebSockets. It is driven by the service tables and
 * one table of routes. Requests and responses are converted between JSON and protobuf, so a handler cannot tell a
 * gateway call from a gRPC call.
 *
 * A streamed response has one `{"result": …}` object per line, and is written no faster than the client reads it. A
 * call ends when its connection closes.
 */
import type { ClientBudget, Logger } from '@flotilla/base';
import {
  type CallContext,
  type CallObserver,
  type Method,
  Paced,
  RpcError,
  StatusCode,
  type UnaryHandler,
  toPushHandler,
  runPushed,
} from '@flotilla/wire';
import { type JsonCodec, JsonMismatch, jsonCodec } from '@flotilla/wire/json';
import { type Exchange, GatewayContext, type Reply } from './exchange.ts';
import type { HandlerMap } from './handler-map.ts';
import { toErrorBody, errorToHttpStatus, errorToStatusCode } from './http-status.ts';
import { GatewayRequests, type ReceivedRequest, readJsonValues } from './json-requests.ts';
import { JsonWriter } from './json-writer.ts';
import { LineSink } from './line-sink.ts';
import { gatewayRoutes } from './routes.ts';

export interface GatewayOptions {
  readonly handlers: HandlerMap;
  /** Maximum size of a request message in bytes, measured in its protobuf encoding. */
  readonly maxMessageBytes: number;
  readonly logger: Logger;
  readonly budget: ClientBudget;
  /** Returns the observer that records a method's calls in the same metrics as gRPC calls. */
  readonly observe: (method: Method) => CallObserver;
}

/** Handles a request whose URL satisfies {@link isGatewayPath}. */
export type Gateway = (exchange: Exchange) => void;

/** A gRPC method together with its handler and its JSON codec. */
interface Target {
  readonly method: Method;
  readonly handler: unknown;
  readonly json: JsonCodec;
}

export function createGateway(options: GatewayOptions): Gateway {
  const { handlers, logger } = options;
  const targets = new Map<string, Target>();
  const targetOf = (route: string): Target | undefined => {
    const method = Object.hasOwn(gatewayRoutes, route) ? gatewayRoutes[route] : undefined;
    if (!method || targets.has(route)) return targets.get(route);
    const target = { method, handler: handlers.get(method), json: jsonCodec(method.path) };
    targets.set(route, target);
    return target;
  };
  return (exchange) => {
    const route = gatewayPath.exec(exchange.url)?.[1] ?? '';
    answer(options, targetOf(route), exchange).catch((error: unknown) => {
      // An error after the client has disconnected is expected, so it is not logged as a bug.
      const isBug = !(error instanceof RpcError) && !exchange.signal.aborted;
      if (isBug) logger.error('a gateway call failed', { path: exchange.url, err: error });
      fail(exchange.reply, error);
    });
  };
}

const gatewayPath = /^\/v3(?:beta)?\/([^?]*)/;

/** Returns true if the gateway serves the URL: any path under `/v3/` or its alias `/v3beta/`. */
export function isGatewayPath(url: string | undefined): boolean {
  return gatewayPath.test(url ?? '');
}

/**
 * Returns the maximum JSON size for a protobuf message of the given size. It allows for base64, which adds a third, and
 * for field names and quotes.
 */
export function maxJsonBytes(messageBytes: number): number {
  return 2 * messageBytes;
}

async function answer(options: GatewayOptions, target: Target | undefined, exchange: Exchange): Promise<void> {
  if (!target) throw new RpcError(StatusCode.NOT_FOUND, 'Not Found');
  if (exchange.method !== 'POST') throw new RpcError(StatusCode.UNIMPLEMENTED, 'Method Not Allowed');
  const { method, handler } = target;
  if (handler === undefined) throw new RpcError(StatusCode.UNIMPLEMENTED, `unknown method ${method.path.slice(1)}`);
  const requests = readRequests(options, target, exchange.body);
  if (method.kind === 'bidi') {
    return stream(options, target, { exchange, input: requests, context: new GatewayContext(exchange) });
  }
  const first = await requests.next();
  const { message, bytes } = first.done === true ? decodeRequest(options, target, {}) : first.value;
  const context = new GatewayContext(exchange, bytes);
  if (method.kind === 'serverStream') return stream(options, target, { exchange, input: message, context });
  const observer = options.observe(method);
  const started = observer.started(context);
  try {
    const result = await (handler as UnaryHandler<unknown, object>)(message, context);
    const writer = new JsonWriter(exchange, { ...target, budget: options.budget });
    exchange.reply.begin(200);
    if (result instanceof Paced) await writer.writePaced(result);
    writer.end(result instanceof Paced ? '' : writer.toJson(result));
    observer.ended(StatusCode.OK, started);
  } catch (error) {
    observer.ended(errorToStatusCode(error), started);
    throw error;
  }
}

async function* readRequests(
  options: GatewayOptions,
  target: Target,
  body: AsyncIterable<string>,
): AsyncGenerator<ReceivedRequest, void> {
  for await (const value of readJsonValues(body, maxJsonBytes(options.maxMessageBytes)))
    yield decodeRequest(options, target, value);
}

function decodeRequest({ maxMessageBytes }: GatewayOptions, { method, json }: Target, value: unknown): ReceivedRequest {
  const bytes: Uint8Array = method.request.encode(requestOf(json, value));
  if (bytes.length > maxMessageBytes) {
    const text = `grpc: received message larger than max (${bytes.length} vs. ${maxMessageBytes})`;
    throw new RpcError(StatusCode.RESOURCE_EXHAUSTED, text);
  }
  return { message: method.request.decode(bytes), bytes };
}

function requestOf(json: JsonCodec, value: unknown): object {
  try {
    return json.requestOf(value);
  } catch (error) {
    if (error instanceof JsonMismatch) throw new RpcError(StatusCode.INVALID_ARGUMENT, error.message);
    throw error;
  }
}

/**
 * Runs the handler of a streaming method, and resolves when the call ends.
 * @param call.input the request, or the stream of requests for a bidirectional method
 */
function stream(
  { observe, logger, budget }: GatewayOptions,
  target: Target,
  call: { readonly exchange: Exchange; readonly input: unknown; readonly context: CallContext },
): Promise<void> {
  const { exchange, input, context } = call;
  const observer = observe(target.method);
  const started = observer.started(context);
  return new Promise((resolve) => {
    const sink = new LineSink(exchange, {
      writer: new JsonWriter(exchange, { ...target, budget }),
      onSent: () => observer.sent(1),
      onEnd: (error) => {
        if (error && !(error instanceof RpcError))
          logger.error('a handler failed', { path: target.method.path, err: error });
        observer.ended(error === undefined ? StatusCode.OK : errorToStatusCode(error), started);
        resolve();
      },
    });
    const streamed = target.method.kind === 'bidi';
    const received = streamed ? new GatewayRequests(input as AsyncIterable<ReceivedRequest>, observer) : input;
    runPushed(toPushHandler(target.handler as Parameters<typeof toPushHandler>[0]), { input: received, sink, context });
  });
}

function fail(reply: Reply, error: unknown): void {
  if (reply.begun) return reply.destroy();
  reply.reject(errorToHttpStatus(error), JSON.stringify(toErrorBody(error)));
}
