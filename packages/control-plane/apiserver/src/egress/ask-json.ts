/** Sends an HTTP request and parses the JSON response. Each request has a timeout and a limit on the response size. */
import { request as httpRequest, type ClientRequest, type IncomingMessage, type RequestOptions } from 'node:http';
import { type Agent, request as httpsRequest } from 'node:https';
import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { parseJson } from '@flotilla/api';
import {
  OperatingError,
  errorCodeOf,
  dialTcp,
  errorMessageOf,
  systemClock,
  unlessAborted,
  underHttps,
  limitInterimResponses,
  readBytes,
  stringifyExactJson,
} from '@flotilla/base';

/** The TLS settings of a request. Certificates and keys are in PEM format. */
export interface ClientTls {
  /** The CA bundle that verifies the server's certificate. Default: the system's root CAs. */
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** The name that the server's certificate must be valid for. Default: the host of the URL. */
  readonly serverName?: string | undefined;
  /** If false, the server's certificate is not verified. Default: true. */
  readonly rejectUnauthorized?: boolean;
}

export interface ConnectionPool {
  readonly agent: Agent;
  /** Stops the reuse of the pool's connections. Requests in flight continue. */
  retire(): void;
}

export interface JsonQuestion {
  readonly method: 'GET' | 'POST';
  readonly url: URL;
  readonly headers?: Readonly<Record<string, string>>;
  /** The request body, which is sent as JSON. */
  readonly body?: unknown;
  readonly tls?: ClientTls;
  /** Opens the connection for the request. Default: a TCP connection to the host of the URL. */
  readonly connect?: () => Promise<Duplex>;
  /**
   * Chooses a pool for the request. If a reused connection fails before the response begins, the request is sent once
   * more over a connection of its own, so it must be safe to repeat. Default: no connection is reused.
   */
  readonly choosePool?: () => Promise<ConnectionPool>;
  readonly timeoutMs: number;
  /** Maximum size of the response body. A larger response fails the request. Default: 3 MiB. */
  readonly answerMaxBytes?: number | undefined;
}

const defaultAnswerMaxBytes = 3 * 1024 * 1024;
/** Maximum length of the response body that is quoted in an error message. client-go uses the same limit. */
const errorTextMaxLength = 2048;

/** The error for a response with a non-2xx status code. Its message is the same as in Kubernetes. */
class ErrorAnswer extends Error {
  readonly status: number;

  constructor(status: number, body: string) {
    super(rejectionText(status, body));
    this.status = status;
  }
}

function rejectionText(status: number, body: string): string {
  if (status === 404) return 'the server could not find the requested resource';
  if (status >= 500)
    return `an error on the server (${JSON.stringify(body.trim())}) has prevented the request from succeeding`;
  return `the server rejected our request for an unknown reason`;
}

/**
 * Sends an HTTP request and returns the parsed JSON response.
 * @throws OperatingError with Kubernetes' message if the request fails or times out. The code is `SERVER_IN_TROUBLE` if
 *   a retry may succeed, and `NO_ANSWER` otherwise.
 */
export async function askJson(question: JsonQuestion): Promise<unknown> {
  const { method, url, timeoutMs, choosePool } = question;
  const late = new AbortController();
  const timer = systemClock.after(timeoutMs, () => late.abort());
  try {
    const answer = choosePool
      ? choosePool().then((pool) => askOverPool(question, pool, late.signal))
      : askOverNewConnection(question, late.signal);
    return await unlessAborted(answer, late.signal);
  } catch (error) {
    const cause = late.signal.aborted ? 'context deadline exceeded' : errorMessageOf(error);
    const verb = method === 'GET' ? 'Get' : 'Post';
    const code = isPassing(error) ? 'SERVER_IN_TROUBLE' : 'NO_ANSWER';
    throw new OperatingError(code, `${verb} ${JSON.stringify(url.href)}: ${cause}`, { cause: error });
  } finally {
    timer.cancel();
  }
}

async function askOverPool(question: JsonQuestion, pool: ConnectionPool, signal: AbortSignal): Promise<unknown> {
  const request = send(question, { agent: pool.agent, signal });
  let response: IncomingMessage;
  try {
    response = await receive(request);
  } catch (error) {
    // If the server has restarted or vanished, the pool's other connections are dead too.
    pool.retire();
    if (!request.reusedSocket || signal.aborted) throw error;
    return await askOverNewConnection(question, signal);
  }
  return await readJson(response, question);
}

async function askOverNewConnection(question: JsonQuestion, signal: AbortSignal): Promise<unknown> {
  const { url, connect = () => dialTcp(addressOf(url)) } = question;
  const plain = await connect();
  try {
    signal.throwIfAborted();
    const socket = url.protocol === 'http:' ? plain : secured(plain, question);
    return await readJson(await receive(send(question, { createConnection: () => socket, signal })), question);
  } finally {
    plain.destroy();
  }
}

function isPassing(error: unknown): boolean {
  if (error instanceof ErrorAnswer) return error.status === 500 || error.status === 429;
  return errorCodeOf(error) === 'ECONNRESET';
}

export function addressOf(url: URL): { readonly host: string; readonly port: number } {
  return { host: hostOf(url), port: Number(url.port || (url.protocol === 'http:' ? 80 : 443)) };
}

/** Returns the host of a URL, without the brackets around an IPv6 address. */
function hostOf(url: URL): string {
  return url.hostname.replace(/^\[(.*)\]$/u, '$1');
}

function secured(plain: Duplex, { url, tls = {} }: JsonQuestion): Duplex {
  const { ca, cert, key, serverName = hostOf(url), rejectUnauthorized = true } = tls;
  const socket = connectTls({
    socket: underHttps(plain),
    rejectUnauthorized,
    // Like Go, trust any certificate in the CA bundle, because a webhook's bundle may contain only the webhook's own
    // certificate and not its CA's.
    allowPartialTrustChain: true,
    ...(isIP(serverName) === 0 ? { servername: serverName } : { host: serverName }),
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
  });
  // Socket errors reach the caller through the request. This listener prevents a crash if the socket emits another
  // error after the request has ended.
  socket.on('error', () => undefined);
  return socket;
}

function send({ method, url, headers, body }: JsonQuestion, options: RequestOptions): ClientRequest {
  const text = body === undefined ? undefined : stringifyExactJson(body);
  const request = (url.protocol === 'http:' ? httpRequest : httpsRequest)(url, {
    ...options,
    method,
    headers: {
      accept: 'application/json',
      ...(text !== undefined && { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) }),
      ...headers,
    },
  });
  return limitInterimResponses(request).end(text);
}

function receive(request: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => request.on('error', reject).once('response', resolve));
}

async function readJson(
  response: IncomingMessage,
  { answerMaxBytes = defaultAnswerMaxBytes }: JsonQuestion,
): Promise<unknown> {
  const answer = (await readBytes(response, answerMaxBytes)).toString();
  const status = response.statusCode ?? 0;
  if (status < 200 || status > 299) throw new ErrorAnswer(status, answer.slice(0, errorTextMaxLength));
  return parseJson(answer);
}
