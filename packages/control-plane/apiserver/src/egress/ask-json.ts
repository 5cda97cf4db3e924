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
  errorMessageOf,
  systemClock,
  unlessAborted,
  underHttps,
  limitInterimResponses,
  readBytes,
  stringifyExactJson,
} from '@flotilla/base';
import { bareHostname } from '@flotilla/base/http-proxy';
import type { Outside } from './outside.ts';

/** The TLS settings of a request. Certificates and keys are in PEM format. */
export interface ClientTls {
  /** The CA bundle that verifies the server's certificate. Default: the machine's CAs. */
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
  readonly outside: Outside;
  /** Opens the connection for the request. Default: to the host of the URL, through the machine's proxy. */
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
  readonly location: string | undefined;

  constructor({ statusCode: status = 0, headers }: IncomingMessage, body: string) {
    super(rejectionText(status, body));
    this.status = status;
    this.location = headers.location;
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
export function askJson(question: JsonQuestion): Promise<unknown> {
  return ask(question, parseJson);
}

/** Like `askJson`, but returns the response as text. */
export function askText(question: JsonQuestion): Promise<string> {
  return ask(question, String);
}

/** Returns the `Location` of the redirect that has made a request fail, or undefined for any other failure. */
export function redirectOf({ cause }: Error): string | undefined {
  return cause instanceof ErrorAnswer && [301, 302, 303, 307, 308].includes(cause.status) ? cause.location : undefined;
}

async function ask<T>(question: JsonQuestion, parse: (text: string) => T): Promise<T> {
  const { method, url, timeoutMs, choosePool } = question;
  const late = new AbortController();
  const timer = systemClock.after(timeoutMs, () => late.abort());
  try {
    const answer = choosePool
      ? choosePool().then((pool) => askOverPool(question, pool, late.signal))
      : askOverNewConnection(question, late.signal);
    return parse(await unlessAborted(answer, late.signal));
  } catch (error) {
    const cause = late.signal.aborted ? 'context deadline exceeded' : errorMessageOf(error);
    const verb = method === 'GET' ? 'Get' : 'Post';
    const code = isPassing(error) ? 'SERVER_IN_TROUBLE' : 'NO_ANSWER';
    throw new OperatingError(code, `${verb} ${JSON.stringify(url.href)}: ${cause}`, { cause: error });
  } finally {
    timer.cancel();
  }
}

async function askOverPool(question: JsonQuestion, pool: ConnectionPool, signal: AbortSignal): Promise<string> {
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
  return await readText(response, question);
}

async function askOverNewConnection(question: JsonQuestion, signal: AbortSignal): Promise<string> {
  const { url, outside, connect = () => outside.dial(url) } = question;
  const plain = await connect();
  try {
    signal.throwIfAborted();
    const socket = url.protocol === 'http:' ? plain : secured(plain, question);
    return await readText(await receive(send(question, { createConnection: () => socket, signal })), question);
  } finally {
    plain.destroy();
  }
}

function isPassing(error: unknown): boolean {
  if (error instanceof ErrorAnswer) return error.status === 500 || error.status === 429;
  return errorCodeOf(error) === 'ECONNRESET';
}

function secured(plain: Duplex, { url, outside, tls = {} }: JsonQuestion): Duplex {
  const { serverName = bareHostname(url), rejectUnauthorized = true } = tls;
  const socket = connectTls({
    secureContext: outside.secureContext(tls),
    socket: underHttps(plain),
    rejectUnauthorized,
    ...(isIP(serverName) === 0 ? { servername: serverName } : { host: serverName }),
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

async function readText(
  response: IncomingMessage,
  { answerMaxBytes = defaultAnswerMaxBytes }: JsonQuestion,
): Promise<string> {
  const answer = (await readBytes(response, answerMaxBytes)).toString();
  const status = response.statusCode ?? 0;
  if (status < 200 || status > 299) throw new ErrorAnswer(response, answer.slice(0, errorTextMaxLength));
  return answer;
}
