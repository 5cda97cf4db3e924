/**
 * The body of a gateway request: JSON values one after the other, with or without white space between them. A call with one
 * request takes the first; a stream takes them as they arrive. Integers that a number of JavaScript can't hold become `bigint`.
 */
import { randomUUID } from 'node:crypto';
import { errorMessageOf } from '@flotilla/base';
import { type CallObserver, type RequestStream, RpcError, StatusCode } from '@flotilla/wire';

/** @throws RpcError for what is no JSON, and for a value that is longer than `maxBytes`. */
export async function* readJsonValues(body: AsyncIterable<string>, maxBytes: number): AsyncGenerator<unknown, void> {
  const splitter = new JsonSplitter(maxBytes);
  for await (const chunk of body) for (const text of splitter.add(chunk)) yield parse(text);
  const rest = splitter.end();
  if (rest !== '') yield parse(rest);
}

function parse(text: string): unknown {
  try {
    const value: unknown = JSON.parse(text);
    return hasLongInteger.test(text) ? parseWithLongIntegers(text) : value;
  } catch (error) {
    throw new RpcError(StatusCode.INVALID_ARGUMENT, `proto: syntax error: ${errorMessageOf(error)}`);
  }
}

/**
 * Ids have 64 bits, and etcd takes them as numbers too. A number with fewer digits is exact in JavaScript; one with
 * more is not an id.
 */
const longInteger = /^-?\d{16,20}$/;
const hasLongInteger = /\d{16}/;
/** Escapes and quotes, which tell what is inside of a string, and numbers. */
const tokens = /\\.|"|-?\d[\d.eE+-]*/g;
/** Marks a long integer while it is parsed as a string. No client can guess the mark. */
const mark = randomUUID();

/** @param text is JSON */
function parseWithLongIntegers(text: string): unknown {
  let inString = false;
  const marked = text.replace(tokens, (token) => {
    if (token === '"') inString = !inString;
    return !inString && longInteger.test(token) ? `"${mark}${token}"` : token;
  });
  return JSON.parse(marked, (_, value: unknown) =>
    typeof value === 'string' && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value,
  );
}

/** Finds where values end: an object at its last brace, anything else at white space or the end of the body. */
class JsonSplitter {
  readonly #maxBytes: number;
  /** The beginning of the next value. No character of it is read: that would copy the whole text for each chunk. */
  #text = '';
  #depth = 0;
  #inString = false;
  #escaped = false;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  *add(chunk: string): Generator<string, void> {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      if (!this.#endsAt(chunk.charCodeAt(at))) continue;
      yield this.#text + chunk.slice(start, at + 1);
      this.#text = '';
      start = at + 1;
    }
    this.#text += chunk.slice(start);
    if (this.#text.length > this.#maxBytes) {
      const text = `grpc: received message larger than max (${this.#text.length} vs. ${this.#maxBytes})`;
      throw new RpcError(StatusCode.RESOURCE_EXHAUSTED, text);
    }
  }

  end(): string {
    return this.#text.trim();
  }

  /** Whether an object ends with this character. */
  #endsAt(code: number): boolean {
    if (this.#inString) {
      if (this.#escaped) this.#escaped = false;
      else if (code === backslash) this.#escaped = true;
      else if (code === quote) this.#inString = false;
      return false;
    }
    if (code === quote) this.#inString = true;
    else if (code === openBrace) this.#depth++;
    else if (code === closeBrace) return --this.#depth === 0;
    return false;
  }
}

const [quote, backslash, openBrace, closeBrace] = [0x22, 0x5c, 0x7b, 0x7d];

/** A request and the bytes of its protobuf form. */
export interface ReceivedRequest {
  readonly message: unknown;
  readonly bytes: Uint8Array;
}

export class GatewayRequests implements RequestStream<unknown> {
  readonly #received: AsyncIterable<ReceivedRequest>;
  readonly #observer: CallObserver;

  constructor(received: AsyncIterable<ReceivedRequest>, observer: CallObserver) {
    this.#received = received;
    this.#observer = observer;
  }

  async forEach(take: (request: unknown) => void): Promise<void> {
    for await (const message of this) take(message);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<unknown, void> {
    for await (const { message } of this.#received) {
      this.#observer.received();
      yield message;
    }
  }
}
