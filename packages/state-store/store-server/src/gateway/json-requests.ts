/**
 * Parses the body of a gateway request: a sequence of JSON values, optionally separated by whitespace. A call with a
 * single request uses the first value; a streaming call consumes the values as they arrive. Integers too large for a
 * JavaScript number are parsed as `bigint`.
 */
import { randomUUID } from 'node:crypto';
import { errorMessageOf } from '@flotilla/base';
import { type CallObserver, type RequestStream, RpcError, StatusCode } from '@flotilla/wire';

/**
 * Yields the JSON values of a request body as they arrive.
 * @throws RpcError if the body is not valid JSON, or a value is longer than `maxBytes`.
 */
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
 * Matches integers that may be 64-bit ids, which etcd also accepts as JSON numbers. An integer with fewer than 16
 * digits is exact as a JavaScript number, and one with more than 20 cannot be an id.
 */
const longInteger = /^-?\d{16,20}$/;
const hasLongInteger = /\d{16}/;
/**
 * Matches the JSON tokens needed to find long integers: numbers, plus quotes and escapes, which show whether a number
 * is inside a string.
 */
const tokens = /\\.|"|-?\d[\d.eE+-]*/g;
/**
 * A random prefix that marks a long integer while it is temporarily quoted as a string. It is random so that no client
 * can forge it.
 */
const mark = randomUUID();

/**
 * Parses JSON like `JSON.parse`, but returns integers of 16 to 20 digits as `bigint`.
 * @param text must be valid JSON
 */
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

/**
 * Splits a stream of text into JSON values. An object ends at its matching closing brace; any other trailing text is
 * returned at the end of the body.
 */
class JsonSplitter {
  readonly #maxBytes: number;
  /**
   * The part of the next value received so far. Never index into this string, because that would make V8 flatten and
   * copy it on every chunk.
   */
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

  /** Advances the scanner by one character. Returns true if that character closes a top-level object. */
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
