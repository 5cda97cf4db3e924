/** Requests and answers as plain data, so that the real server's can be recorded and sent to ours later. */
import { Agent, type AgentOptions, request as httpsRequest } from 'node:https';
import type { IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { type JsonObject, errorCodeOf } from '@flotilla/base';

export interface Request {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** With the query. */
  readonly path: string;
  readonly contentType?: string;
  readonly body?: unknown;
}

export interface Answer {
  readonly code: number;
  readonly body: JsonObject;
  readonly warnings: readonly string[];
}

export interface Exchange {
  /** A description of the request, for people: `update status: .status.phase = "Bogus"`. */
  readonly title: string;
  readonly request: Request;
  readonly isDryRun: boolean;
  /** The paths of the empty lists and maps in the object that the request asks for. */
  readonly empty?: readonly string[];
  /** The paths of its values that are stored in another spelling. */
  readonly respelled?: readonly string[];
  /** The real server's. */
  readonly answer: Answer;
}

/** The requests about one object, in order. Cases do not affect each other. */
export interface Case {
  readonly index: number;
  readonly kind: string;
  readonly exchanges: readonly Exchange[];
}

export type Send = (request: Request) => Promise<Answer>;

/** The server has closed the connection, as kube-apiserver does after a panic. */
export const hangUp: Answer = { code: 599, body: { message: 'no answer' }, warnings: [] };

export const isSuccess = ({ code }: Answer): boolean => code < 300;

export const isEffective = ({ isDryRun }: Exchange, answer: Answer): boolean => !isDryRun && isSuccess(answer);

/** True if the answer is the object as it is stored from now on. */
export function isStored(exchange: Exchange, answer: Answer): boolean {
  return isEffective(exchange, answer) && exchange.request.method !== 'DELETE' && answer.body['kind'] !== 'Scale';
}

export function sender(server: string, tls: AgentOptions): { readonly send: Send; close(): void } {
  const agent = new Agent({ keepAlive: true, ...tls });
  const send: Send = async ({ method, path, contentType = 'application/json', body }) => {
    const sent = body === undefined ? '' : JSON.stringify(body);
    const headers = { 'user-agent': 'test', 'content-type': contentType, 'content-length': Buffer.byteLength(sent) };
    const response = await new Promise<IncomingMessage | undefined>((resolve, reject) => {
      httpsRequest(server + path, { agent, method, headers }, resolve)
        .on('error', (error) => (errorCodeOf(error) === 'ECONNRESET' ? resolve(undefined) : reject(error)))
        .end(sent);
    });
    if (!response) return hangUp;
    const answer = await text(response);
    return {
      code: response.statusCode ?? 0,
      body: answer.startsWith('{') ? (JSON.parse(answer) as JsonObject) : { message: answer },
      warnings: response.headersDistinct['warning'] ?? [],
    };
  };
  return { send, close: () => agent.destroy() };
}
