/**
 * A pool of HTTP/1.1 keep-alive connections to one API server. A GET is retried if it fails on a reused connection,
 * which the server may have closed. No other request is retried.
 */
import * as http from 'node:http';
import * as https from 'node:https';
import type { Socket } from 'node:net';
import { type ConnectionOptions, type SecureContext, connect as connectTls, createSecureContext } from 'node:tls';
import { errorMessageOf, createLineSplitter, readBytes, unlessAborted } from '@flotilla/base';
import { type BearerToken, type CredentialPlugin, type RestOnlyOptions, authorizationHeader } from './transport.ts';
import { isAborted, apiUnreachableError } from './unreachable.ts';

export interface RestTls {
  readonly ca: string | Uint8Array;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  readonly serverName?: string | undefined;
}

export interface RestConnectionOptions extends RestOnlyOptions {
  /**
   * The URL of the API server, in the form `https://host:port`. For a server behind a proxy the URL may include a path,
   * which is prepended to the path of each request.
   */
  readonly server: string;
  readonly tls?: RestTls | undefined;
  readonly token?: BearerToken | undefined;
  readonly credentialPlugin?: CredentialPlugin | undefined;
  readonly userAgent: string;
}

export interface RestRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** The URL path of the request, including the query string. */
  readonly path: string;
  readonly body?: { readonly type: string; readonly text: string | Uint8Array } | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** The request fails if its connection carries no data for this long. Default: no limit. */
  readonly silenceMaxMs?: number | undefined;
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
  const { server, credentialPlugin, userAgent } = options;
  let { tls, token } = options;
  const url = new URL(server);
  const prefix = url.pathname.replace(/\/$/, '');
  const secure = url.protocol === 'https:';
  let agent = createAgent(options);
  let retiredAgent: http.Agent | undefined;
  const headers = { accept: 'application/json', 'user-agent': userAgent, ...options.headers };
  // The TLS context is created once and reused. If the agent were given the PEM strings instead, it would parse them
  // for every socket, and build its connection pool key from them for every request.
  let secureContext: SecureContext | undefined;

  const sendOnce = (request: RestRequest): Promise<http.IncomingMessage> =>
    new Promise((resolve, reject) => {
      const { method, body, signal, silenceMaxMs } = request;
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
        ...(silenceMaxMs !== undefined && { timeout: silenceMaxMs }),
      });
      call.on('timeout', () => {
        // Whatever dropped this connection has probably dropped the idle ones too.
        for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
        call.destroy(new Error(`the connection was silent for ${silenceMaxMs} ms`));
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

  const sendWithPlugin = async (plugin: CredentialPlugin, request: RestRequest): Promise<http.IncomingMessage> => {
    await unlessAborted(plugin.refresh(), request.signal);
    const { cert, key, token: issued } = plugin.current();
    token = issued;
    if (tls && cert !== tls.cert) {
      // A connection keeps the certificate of its handshake. The old pool may finish its calls until the next rotation.
      tls = { ...tls, cert, key };
      secureContext = undefined;
      retiredAgent?.destroy();
      retiredAgent = agent;
      agent = createAgent(options);
    }
    const response = await sendOnce(request);
    if (response.statusCode === 401) plugin.invalidate();
    return response;
  };

  return {
    server,
    send: credentialPlugin ? (request) => sendWithPlugin(credentialPlugin, request) : sendOnce,
    close() {
      retiredAgent?.destroy();
      agent.destroy();
    },
  };
}

function createAgent({ server, tls, skipsTlsVerification, dial }: RestConnectionOptions): http.Agent {
  const secure = new URL(server).protocol === 'https:';
  const pool = { keepAlive: true, maxSockets, scheduling: 'lifo' as const };
  const verification = {
    ...(tls?.serverName !== undefined && { servername: tls.serverName }),
    ...(skipsTlsVerification === true && { rejectUnauthorized: false }),
  };
  const agent = secure ? new https.Agent({ ...pool, ...verification }) : new http.Agent(pool);
  if (!dial) return agent;
  const createConnection = (settings: ConnectionOptions, done: (error: unknown, socket?: Socket) => void): void =>
    void dial()
      .then((socket) => (secure ? connectTls({ ...settings, socket }) : socket))
      .then((socket) => done(null, socket), done);
  return Object.assign(agent, { createConnection });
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
