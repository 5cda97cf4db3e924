/** One request as handlers see it, and what they answer. */
import type { HttpRequest } from '@flotilla/wire';
import type { AuditedRequest } from '../audit/auditor.ts';
import type { Requester } from '../request/user.ts';

export interface Exchange extends Requester {
  readonly request: HttpRequest;
  readonly method: string;
  readonly url: URL;
  /** Takes the facts about the request for the audit log; undefined where the request is not logged. */
  readonly audited: AuditedRequest | undefined;
  /** Aborted when the client goes away, its time is over, or the server stops. */
  readonly signal: AbortSignal;
  /** @throws ApiError RequestEntityTooLarge. */
  readBody(): Promise<Buffer>;
}

export type Headers = Readonly<Record<string, string | readonly string[]>>;

/** A body that is made from cached objects while it is sent, so it takes no memory of its own. */
export interface Parts {
  readonly size: number;
  parts(): Iterable<Buffer>;
}

/** The buffers of an array are sent together, without being copied into one. */
export type Body = Buffer | string | readonly Buffer[] | Parts;

/** A whole answer. */
export interface Answer {
  readonly code: number;
  readonly headers: Headers;
  readonly body: Body;
}

/** A streamed answer: each chunk is sent at once. */
export interface StreamAnswer {
  readonly code: number;
  readonly headers: Headers;
  readonly chunks: AsyncIterable<readonly Buffer[]>;
}

export const jsonType = 'application/json';

export function jsonAnswer(code: number, value: unknown, headers: Headers = {}): Answer {
  return { code, headers: { 'content-type': jsonType, ...headers }, body: JSON.stringify(value) };
}

/** Kubernetes ends the JSON of an API object with a newline, but not that of other documents, such as `/version`. */
export const apiObjectJson = (value: unknown): string => `${JSON.stringify(value)}\n`;

export function apiObjectAnswer(value: unknown, headers: Headers = {}): Answer {
  return { code: 200, headers: { 'content-type': jsonType, ...headers }, body: apiObjectJson(value) };
}

export function textAnswer(code: number, body: string): Answer {
  return { code, headers: { 'content-type': 'text/plain; charset=utf-8' }, body };
}
