/** A question over HTTP whose answer is JSON. Each one has a connection of its own; the time and the size of an answer are bounded. */
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { parseJson } from '@flotilla/api';
import {
  OperatingError,
  errorCodeOf,
  dialTcp,
  errorMessageOf,
  timeoutSignal,
  underHttps,
  limitInterimResponses,
  readBytes,
} from '@flotilla/base';

/** PEM. */
export interface ClientTls {
  /** The authorities that the server's certificate is verified with. Default: those of the system. */
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** The name in the server's certificate. Default: the host of the URL. */
  readonly serverName?: string | undefined;
  /** False: a server is trusted whose certificate can't be verified. Default: true. */
  readonly rejectUnauthorized?: boolean;
}

export interface JsonQuestion {
  readonly method: 'GET' | 'POST';
  readonly url: URL;
  readonly headers?: Readonly<Record<string, string>>;
  /** Sent as JSON. */
  readonly body?: unknown;
  readonly tls?: ClientTls;
  /** Default: a TCP connection to the host of the URL. */
  readonly connect?: () => Promise<Duplex>;
  readonly timeoutMs: number;
  /** Larger answers are rejected. Default: 3 MiB. */
  readonly answerMaxBytes?: number | undefined;
}

const defaultAnswerMaxBytes = 3 * 1024 * 1024;
/** As much of an error's body as client-go quotes. */
const errorTextMaxLength = 2048;

/** An answer with an error code. The message is Kubernetes' own. */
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
 * @throws OperatingError with Kubernetes' message when there is no good answer in time: `SERVER_IN_TROUBLE` where the same question
 * may soon have one, `NO_ANSWER` otherwise.
 */
export async function askJson(question: JsonQuestion): Promise<unknown> {
  const { method, url, timeoutMs } = question;
  const late = timeoutSignal(timeoutMs);
  let plain: Duplex | undefined;
  try {
    const ended = new Promise<never>((_, reject) => {
      late.addEventListener('abort', () => reject(new Error('context deadline exceeded')), { once: true });
    });
    const answer = async (): Promise<unknown> => {
      plain = await (question.connect ?? (() => dialTcp(addressOf(url))))();
      if (late.aborted) throw new Error('context deadline exceeded');
      return exchange(question, url.protocol === 'http:' ? plain : secured(plain, question), late);
    };
    return await Promise.race([answer(), ended]);
  } catch (error) {
    const cause = late.aborted ? 'context deadline exceeded' : errorMessageOf(error);
    const verb = method === 'GET' ? 'Get' : 'Post';
    const code = isPassing(error) ? 'SERVER_IN_TROUBLE' : 'NO_ANSWER';
    throw new OperatingError(code, `${verb} ${JSON.stringify(url.href)}: ${cause}`, { cause: error });
  } finally {
    plain?.destroy();
  }
}

function isPassing(error: unknown): boolean {
  if (error instanceof ErrorAnswer) return error.status === 500 || error.status === 429;
  return errorCodeOf(error) === 'ECONNRESET';
}

function addressOf(url: URL): { readonly host: string; readonly port: number } {
  return { host: hostOf(url), port: Number(url.port || (url.protocol === 'http:' ? 80 : 443)) };
}

/** Without the brackets of an IPv6 address. */
function hostOf(url: URL): string {
  return url.hostname.replace(/^\[(.*)\]$/u, '$1');
}

function secured(plain: Duplex, { url, tls = {} }: JsonQuestion): Duplex {
  const { ca, cert, key, serverName = hostOf(url), rejectUnauthorized = true } = tls;
  const socket = connectTls({
    socket: underHttps(plain),
    rejectUnauthorized,
    // As Go does: the bundle of a webhook may have the webhook's own certificate, without its authority's.
    allowPartialTrustChain: true,
    ...(isIP(serverName) === 0 ? { servername: serverName } : { host: serverName }),
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
  });
  // The caller gets the error from the request. The connection may fail once more after the request has ended.
  socket.on('error', () => undefined);
  return socket;
}

async function exchange(question: JsonQuestion, socket: Duplex, signal: AbortSignal): Promise<unknown> {
  const { method, url, headers, body, answerMaxBytes = defaultAnswerMaxBytes } = question;
  const text = body === undefined ? undefined : JSON.stringify(body);
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = (url.protocol === 'http:' ? httpRequest : httpsRequest)(url, {
      method,
      signal,
      createConnection: () => socket,
      headers: {
        accept: 'application/json',
        ...(text !== undefined && { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) }),
        ...headers,
      },
    });
    limitInterimResponses(request).on('error', reject).once('response', resolve).end(text);
  });
  const answer = (await readBytes(response, answerMaxBytes)).toString();
  const status = response.statusCode ?? 0;
  if (status < 200 || status > 299) throw new ErrorAnswer(status, answer.slice(0, errorTextMaxLength));
  return parseJson(answer);
}
