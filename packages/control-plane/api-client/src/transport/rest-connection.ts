/**
 * A pool of HTTP/1.1 keep-alive connections to one API server. A GET is retried if it fails on a reused connection,
 * which the server may have closed. No other request is retried.
 */
import * as http from 'node:http';
import * as https from 'node:https';
import { type SecureContext, createSecureContext } from 'node:tls';
import { errorMessageOf, createLineSplitter, readBytes } from '@flotilla/base';
import { type BearerToken, authorizationHeader } from './transport.ts';
import { isAborted, apiUnreachableError } from './unreachable.ts';

export interface RestTls {
  readonly ca: string | Uint8Array;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  readonly serverName?: string | undefined;
}

export interface RestConnectionOptions {
  /**
   * The URL of the API server, in the form `https://host:port`. For a server behind a proxy the URL may include a path,
   * which is prepended to the path of each request.
   */
  readonly server: string;
  readonly tls?: RestTls | undefined;
  readonly token?: BearerToken | undefined;
  readonly userAgent: string;
}

export interface RestRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** The URL path of the request, including the query string. */
  readonly path: string;
  readonly body?: { readonly type: string; readonly text: string | Uint8Array } | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface RestConnection {
  readonly server: string;
  send(request: RestRequest): Promise<http.IncomingMessage>;
  close(): void;
}

/**
 * The maximum number of open sockets. Each watch occupies one socket. When all sockets are in use, further calls wait.
 */
const maxSockets = 100;

export function openRestConnection(options: RestConnectionOptions): RestConnection {
  const { server, tls, token, userAgent } = options;
  const url = new URL(server);
  const prefix = url.pathname.replace(/\/$/, '');
  const secure = url.protocol === 'https:';
  const agentOptions = { keepAlive: true, maxSockets, scheduling: 'lifo' as const };
  const agent = secure
    ? new https.Agent({ ...agentOptions, ...(tls?.serverName !== undefined && { servername: tls.serverName }) })
    : new http.Agent(agentOptions);
  const headers = { accept: 'application/json', 'user-agent': userAgent };
  // The TLS context is created once and reused. If the agent were given the PEM strings instead, it would parse them
  // for every socket, and build its connection pool key from them for every request.
  let secureContext: SecureContext | undefined;

  const sendOnce = (request: RestRequest): Promise<http.IncomingMessage> =>
    new Promise((resolve, reject) => {
      const { method, body, signal } = request;
      const path = prefix + request.path;
      const target = { protocol: url.protocol, hostname: bareHost(url), port: url.port, agent, method, path };
      const bodyHeaders = body && { 'content-type': body.type, 'content-length': Buffer.byteLength(body.text) };
      const call = (secure ? https : http).request({
        ...target,
        ...(secure && tls && { secureContext: (secureContext ??= contextOf(tls)) }),
        headers: {
          ...headers,
          ...(token !== undefined && authorizationHeader(token)),
          ...request.headers,
          ...bodyHeaders,
        },
        ...(signal && { signal }),
      });
      let isAnswered = false;
      call.on('response', (response) => {
        isAnswered = true;
        resolve(response);
      });
      call.on('error', (error) => {
        // If the response has already started, the code that reads the response receives this error. A retry would be
        // pointless, because the promise has already been resolved.
        if (isAnswered) return;
        const staleSocket = call.reusedSocket && method === 'GET' && !isAborted(signal);
        if (staleSocket) resolve(sendOnce(request));
        else reject(apiUnreachableError(server, error));
      });
      call.end(body?.text);
    });

  return { server, send: sendOnce, close: () => agent.destroy() };
}

function contextOf(tls: RestTls): SecureContext {
  const buffer = (pem: string | Uint8Array): Buffer => Buffer.from(pem);
  return createSecureContext({
    ca: buffer(tls.ca),
    ...(tls.cert !== undefined && { cert: buffer(tls.cert) }),
    ...(tls.key !== undefined && { key: buffer(tls.key) }),
  });
}

/** Returns the URL's hostname, without the brackets around an IPv6 address. */
function bareHost({ hostname }: URL): string {
  return hostname.startsWith('[') ? hostname.slice(1, -1) : hostname;
}

/**
 * The maximum size of a response body. It is large because a whole list arrives in one body, but it must stay below
 * V8's maximum string length of 512 MiB.
 */
const bodyMaxBytes = 500 << 20;
/** The maximum size of the body of an error response, which is a Status or a proxy's error page. */
const errorBodyMaxBytes = 16 << 20;
/** The maximum length of one watch event, the same as in client-go. */
const lineMaxLength = 16 << 20;

/** Returns the whole body as text. */
export async function readText(server: string, response: http.IncomingMessage): Promise<string> {
  try {
    return (await readBytes(response, (response.statusCode ?? 0) >= 400 ? errorBodyMaxBytes : bodyMaxBytes)).toString();
  } catch (error) {
    throw apiUnreachableError(server, error);
  }
}

/**
 * Yields the response body line by line, and skips empty lines. The connection is closed when the caller stops
 * iterating.
 */
export async function* readLines(server: string, response: http.IncomingMessage): AsyncGenerator<string, void> {
  const splitter = createLineSplitter(lineMaxLength);
  try {
    for await (const chunk of response.setEncoding('utf8')) {
      for (const { text, isEnded } of splitter.add(String(chunk))) {
        if (!isEnded) throw new Error(`a line is longer than ${lineMaxLength} characters`);
        if (text.trim() !== '') yield text;
      }
    }
  } catch (error) {
    throw apiUnreachableError(server, `the stream was interrupted: ${errorMessageOf(error)}`);
  } finally {
    response.destroy();
  }
}
