/** A client for HTTP/1.1 and HTTP/2 that leaves the reading of a response to its caller, who may also never read it. */
import { once } from 'node:events';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { type ClientHttp2Session, connect } from 'node:http2';
import { Agent, request } from 'node:https';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { type ConnectionOptions, createSecureContext } from 'node:tls';
import type { Teardown } from '#support/cluster.js';

export type Protocol = 'HTTP/1.1' | 'HTTP/2';

export interface Call {
  /** Default: GET. */
  readonly method?: string;
  readonly path: string;
  /** Default: JSON is sent and accepted. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer | undefined;
}

export interface Response {
  readonly code: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Readable;
}

export interface Client {
  /** Resolves when the response's headers have arrived. */
  open(call: Call): Promise<Response>;
  /**
   * Sends a value as JSON, or as a merge patch, and parses the response.
   * @throws Error unless the request succeeds
   */
  json<T = Stored>(method: string, path: string, value?: object): Promise<T>;
}

export interface Stored {
  readonly metadata: { readonly resourceVersion: string };
}

/** Fewer than the 100 streams that kube-apiserver allows. */
const streamsPerConnection = 90;
/** The receive window of client-go's streams. */
const windowBytes = 4 * 2 ** 20;

export function openClient(scope: Teardown, options: ConnectionOptions, protocol: Protocol): Client {
  const tls = { ...options, secureContext: createSecureContext(options) };
  const send = protocol === 'HTTP/2' ? overHttp2(scope, tls) : overHttp1(scope, tls);
  const open: Client['open'] = (call) =>
    send({ ...call, headers: { accept: 'application/json', 'content-type': 'application/json', ...call.headers } });
  return {
    open,
    async json<T>(method: string, path: string, value?: object) {
      const headers = method === 'PATCH' ? { 'content-type': 'application/merge-patch+json' } : {};
      const { code, body } = await open({ method, path, headers, body: value && JSON.stringify(value) });
      const text = (await buffer(body)).toString();
      if (code >= 300) throw new Error(`${method} ${path}: ${text.slice(0, 400)}`);
      return JSON.parse(text) as T;
    },
  };
}

/** A response that nobody reads may be cut off. One that is read reports the error to its reader. */
const ignoreError = (): void => undefined;

function overHttp1(scope: Teardown, { host, port, secureContext }: ConnectionOptions): Client['open'] {
  const agent = new Agent({ keepAlive: true, secureContext });
  scope.teardown(() => agent.destroy());
  return async ({ method = 'GET', path, headers, body }) => {
    const sized = { ...headers, ...(body !== undefined && { 'content-length': Buffer.byteLength(body) }) };
    const sent = request({ agent, host, port, method, path, headers: sized }).on('error', ignoreError).end(body);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    return { code: response.statusCode ?? 0, headers: response.headers, body: response.on('error', ignoreError) };
  };
}

function overHttp2(scope: Teardown, { host, port, secureContext }: ConnectionOptions): Client['open'] {
  const sessions: { readonly session: ClientHttp2Session; streams: number }[] = [];
  scope.teardown(() => sessions.forEach(({ session }) => session.destroy()));
  const addSession = () => {
    const settings = { initialWindowSize: windowBytes };
    const session = connect(`https://${host}:${port}`, { secureContext, settings, maxSessionMemory: 4096 });
    session.on('error', ignoreError).on('connect', () => session.setLocalWindowSize(2 ** 30));
    const added = { session, streams: 0 };
    sessions.push(added);
    return added;
  };
  return async ({ method = 'GET', path, headers, body }) => {
    const shared = sessions.find(({ streams }) => streams < streamsPerConnection) ?? addSession();
    shared.streams++;
    const stream = shared.session.request(
      { ':method': method, ':path': path, ...headers },
      { endStream: body === undefined },
    );
    stream.on('error', ignoreError).on('close', () => shared.streams--);
    if (body !== undefined) stream.end(body);
    const [received] = (await once(stream, 'response')) as [IncomingHttpHeaders];
    return { code: Number(received[':status']), headers: received, body: stream };
  };
}

/** Counts the answers of a load by their status. */
export class Answers {
  readonly #counts = new Map<number, number>();
  #bytes = 0;

  /**
   * Counts a response without reading it.
   * @param refusals the statuses from 300 on that are right for this request. Any request may be told to retry.
   * @throws Error for any other failure
   */
  async note({ code, headers, body }: Response, refusals: readonly number[] = []): Promise<number> {
    const grpcStatus = headers['grpc-status'] ?? '0';
    const status = grpcStatus === '0' ? code : grpcStatus === '8' ? 429 : 500;
    if (status >= 300 && status !== 429 && !refusals.includes(status))
      throw new Error(`${status} ${String(headers['grpc-message'] ?? (await buffer(body))).slice(0, 300)}`);
    this.#counts.set(status, (this.#counts.get(status) ?? 0) + 1);
    return status;
  }

  /** Counts a response like `note`, and reads it to its end. */
  async read(response: Response, refusals?: readonly number[]): Promise<void> {
    await this.note(response, refusals);
    for await (const chunk of response.body as AsyncIterable<Buffer>) this.#bytes += chunk.length;
  }

  toString(): string {
    const counts = [...this.#counts].map(([status, count]) => `${count} × ${status}`);
    return `${counts.join(', ')}, ${(this.#bytes / 2 ** 20).toFixed(1)} MiB read`;
  }
}

/** Calls `run` for each index below `count`, with at most `width` calls in flight. */
export async function inParallel(
  count: number,
  width: number,
  run: (index: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await run(next++);
  };
  await Promise.all(Array.from({ length: Math.min(width, count) }, work));
}
