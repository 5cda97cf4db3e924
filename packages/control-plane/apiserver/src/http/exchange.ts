/** Defines the request that HTTP handlers receive (`Exchange`) and the responses that they return. */
import { stringifyExactJson } from '@flotilla/base';
import type { HttpRequest } from '@flotilla/wire';
import type { AuditedRequest } from '../audit/auditor.ts';
import type { RequestContext } from '../registry/request.ts';

export interface Exchange extends RequestContext {
  readonly request: HttpRequest;
  readonly method: string;
  readonly url: URL;
  /** The request's audit record. Undefined if the request is not audited. */
  readonly audited: AuditedRequest | undefined;
  /** Aborted when the client disconnects, the request times out, or the server stops. */
  readonly signal: AbortSignal;
  /**
   * Reads the request body.
   * @throws ApiError RequestEntityTooLarge if the body exceeds the size limit.
   */
  readBody(): Promise<Buffer>;
}

export type Headers = Readonly<Record<string, string | readonly string[]>>;

/** A response body that is generated from cached objects while it is sent, so that it needs no buffer of its own. */
export interface Parts {
  /** Undefined if the size is known only at the end. */
  readonly size: number | undefined;
  /** Each part takes one step to compute. */
  parts(): Iterable<Buffer>;
}

/** A response body. An array of buffers is sent in order, without being concatenated first. */
export type Body = Buffer | string | readonly Buffer[] | Parts;

/** A complete, non-streaming HTTP response. */
export interface Answer {
  readonly code: number;
  readonly headers: Headers;
  readonly body: Body;
}

/** A streaming HTTP response. Each chunk is sent as soon as it is available. */
export interface StreamAnswer {
  readonly code: number;
  readonly headers: Headers;
  readonly chunks: AsyncIterable<readonly Buffer[]>;
}

export const jsonType = 'application/json';

export function jsonAnswer(code: number, value: unknown, headers: Headers = {}): Answer {
  return { code, headers: { 'content-type': jsonType, ...headers }, body: stringifyExactJson(value) };
}

/**
 * Serializes an API object as JSON with a trailing newline, as Kubernetes does. Other documents, such as `/version`,
 * have no trailing newline.
 */
export const apiObjectJson = (value: unknown): string => `${stringifyExactJson(value)}\n`;

export function apiObjectAnswer(value: unknown, headers: Headers = {}): Answer {
  return { code: 200, headers: { 'content-type': jsonType, ...headers }, body: apiObjectJson(value) };
}

export function textAnswer(code: number, body: string): Answer {
  return { code, headers: { 'content-type': 'text/plain; charset=utf-8' }, body };
}
