/**
 * Parses a pod's HTTP/1.1 response (RFC 9112). Node's HTTP client would take a third of a request's CPU time.
 *
 * The connection serves other clients afterwards, so the end of a response must never be in doubt. The parser therefore
 * repairs nothing and accepts no more than that of Node 24, and a byte after the end rules out the connection's reuse.
 * `test/response-parser.test.ts` compares the two.
 */
import { type IncomingHttpHeaders, maxHeaderSize } from 'node:http';
import { OperatingError, countInterimResponses } from '@flotilla/base';

export interface ResponseHead {
  readonly status: number;
  /** The names are in lower case, and repeated fields are merged as Node merges them. */
  readonly headers: IncomingHttpHeaders;
}

/** The next part of a response. The first three are counted bytes, and the others before `nothing` are lines. */
type Expected =
  | 'body'
  | 'chunk'
  | 'bodyUntilClose'
  | 'status'
  | 'header'
  | 'chunkSize'
  | 'chunkEnd'
  | 'trailer'
  | 'nothing';

const token = "[\\w!#$%&'*+.^`|~-]+";
const text = '[\\t\\x20-\\x7e\\x80-\\xff]*';
const quoted = '"[\\t !\\x23-\\x5b\\x5d-\\x7e\\x80-\\xff]*"';
const statusLine = new RegExp(`^HTTP/1\\.[01] \\d{3}(?: ${text})?$`, 'u');
const fieldLine = new RegExp(`^${token}:${text}$`, 'u');
/** Thirteen hexadecimal digits and fifteen decimal ones are always a safe integer. */
const chunkSizeLine = new RegExp(`^0*[\\da-fA-F]{1,13}(?:;${token}(?:=(?:${token}|${quoted}))?)*$`, 'u');
const lengthValue = /^0*\d{1,15}$/u;
const lineFeed = 10;

/** The fields of which only the first counts. */
const singleFields = new Set(
  `age authorization content-type etag expires from host if-modified-since if-unmodified-since last-modified location
  max-forwards proxy-authorization referer retry-after server user-agent`.split(/\s+/u),
);

const malformed = (reason: string): OperatingError => new OperatingError('MALFORMED_RESPONSE', reason);

export class ResponseParser {
  /** It is set once the head of the final response is complete. */
  head: ResponseHead | undefined;
  trailers: IncomingHttpHeaders | undefined;
  readonly #isForHead: boolean;
  #expected: Expected = 'status';
  /** The beginning of a line whose end has not arrived. */
  #line = '';
  /** The bytes of lines since the last byte of the body, or since the last head. */
  #lineBytes = 0;
  #status = 0;
  #fields: IncomingHttpHeaders = {};
  /** The bytes that the body or the chunk still has. */
  #remaining = 0;
  #isHttp10 = false;
  #mayReuse = false;
  #countInterim: ReturnType<typeof countInterimResponses> | undefined;

  /** @param method the method of the request */
  constructor(method: string) {
    this.#isForHead = method === 'HEAD';
  }

  get isComplete(): boolean {
    return this.#expected === 'nothing';
  }

  /** True if the response is complete, and its connection may carry another request. */
  get isReusable(): boolean {
    return this.isComplete && this.#mayReuse;
  }

  /**
   * Returns a copy of the part of the body that is in `bytes`. The parser keeps no reference to `bytes`.
   * @throws OperatingError if the response is malformed or exceeds a limit
   */
  read(bytes: Buffer): Buffer {
    const parts: Buffer[] = [];
    let at = 0;
    while (at < bytes.length && !this.isComplete) {
      if (this.#remaining === 0) at = this.#readLine(bytes, at);
      else {
        const part = bytes.subarray(at, at + this.#remaining);
        parts.push(part);
        at += part.length;
        this.#remaining -= part.length;
        this.#lineBytes = 0;
        if (this.#remaining === 0) this.#expected = this.#expected === 'chunk' ? 'chunkEnd' : 'nothing';
      }
    }
    if (at < bytes.length) this.#mayReuse = false;
    return Buffer.concat(parts);
  }

  /** Tells the parser that the pod has closed the connection, which completes a body without a length. */
  end(): void {
    if (this.#expected === 'bodyUntilClose') this.#expected = 'nothing';
    this.#mayReuse = false;
  }

  /** Returns the position after the bytes that it has consumed. */
  #readLine(bytes: Buffer, start: number): number {
    const found = bytes.indexOf(lineFeed, start);
    const end = found === -1 ? bytes.length : found + 1;
    this.#lineBytes += end - start;
    if (this.#lineBytes > maxHeaderSize) throw malformed('the headers are too long');
    const line = this.#line + bytes.toString('latin1', start, end);
    this.#line = found === -1 ? line : '';
    // A pod that speaks another protocol may never send a line feed.
    if (this.#expected === 'status' && !'HTTP/'.startsWith(line.slice(0, 5))) throw malformed('expected HTTP/');
    if (found === -1) return end;
    if (!line.endsWith('\r\n')) throw malformed('a line does not end with CRLF');
    this.#takeLine(line.slice(0, -2));
    return end;
  }

  #takeLine(line: string): void {
    const expected = this.#expected;
    if (expected === 'status') this.#beginHead(line);
    else if (expected === 'chunkSize') this.#beginChunk(line);
    else if (expected === 'chunkEnd') {
      if (line !== '') throw malformed('a chunk is longer than its size');
      this.#expected = 'chunkSize';
    } else if (line !== '') addField(this.#fields, line);
    else if (expected === 'header') this.#endHead();
    else this.#endTrailers();
  }

  #beginHead(line: string): void {
    if (!statusLine.test(line)) throw malformed('invalid status line');
    this.#isHttp10 = line.startsWith('HTTP/1.0');
    this.#status = Number(line.slice(9, 12));
    this.#expected = 'header';
  }

  #endHead(): void {
    const [status, headers] = [this.#status, this.#fields];
    const { 'content-length': length, 'transfer-encoding': encoding, connection = '' } = headers;
    // A repeated length is invalid too, because its values have been joined.
    if (length !== undefined && (encoding !== undefined || !lengthValue.test(length)))
      throw malformed('invalid Content-Length');
    if (status === 101) throw malformed('the request did not ask for another protocol');
    this.#fields = {};
    this.#lineBytes = 0;
    if (status >= 100 && status < 200) {
      if (this.#isHttp10) throw malformed('HTTP/1.0 has no interim responses');
      const error = (this.#countInterim ??= countInterimResponses())();
      if (error) throw error;
      this.#expected = 'status';
      return;
    }
    this.head = { status, headers };
    const wantsReuse = !this.#isHttp10 || (encoding === undefined && /^keep-alive$/iu.test(connection));
    this.#mayReuse = wantsReuse && !/close/iu.test(`${connection} ${String(headers['proxy-connection'])}`);
    if (this.#isForHead || status === 204 || status === 304) this.#expected = 'nothing';
    else this.#beginBody(length, encoding);
  }

  #beginBody(length: string | undefined, encoding = 'identity'): void {
    if (/^chunked$/iu.test(encoding)) this.#expected = 'chunkSize';
    // The header is not forwarded, so a client could not undo another coding. The request never offers one.
    else if (!/^identity$/iu.test(encoding)) throw malformed('unsupported Transfer-Encoding');
    else {
      this.#remaining = length === undefined ? Infinity : Number(length);
      this.#expected = length === undefined ? 'bodyUntilClose' : this.#remaining > 0 ? 'body' : 'nothing';
    }
  }

  #beginChunk(line: string): void {
    if (!chunkSizeLine.test(line)) throw malformed('invalid chunk size');
    this.#remaining = Number.parseInt(line, 16);
    this.#expected = this.#remaining > 0 ? 'chunk' : 'trailer';
  }

  #endTrailers(): void {
    const fields = this.#fields;
    if ('content-length' in fields || 'transfer-encoding' in fields) throw malformed('invalid trailer');
    if (Object.keys(fields).length > 0) this.trailers = fields;
    this.#expected = 'nothing';
  }
}

const isBlank = (character: string | undefined): boolean => character === ' ' || character === '\t';

function addField(fields: IncomingHttpHeaders, line: string): void {
  if (!fieldLine.test(line)) throw malformed('invalid header');
  const colon = line.indexOf(':');
  // `trim` would also remove the byte 0xa0, which can be part of a character in UTF-8.
  let [start, end] = [colon + 1, line.length];
  while (isBlank(line[start])) start++;
  while (end > start && isBlank(line[end - 1])) end--;
  const [name, value] = [line.slice(0, colon).toLowerCase(), line.slice(start, end)];
  const earlier = fields[name];
  if (name === 'set-cookie') (fields[name] ??= []).push(value);
  else if (typeof earlier !== 'string') fields[name] = value;
  else if (!singleFields.has(name)) fields[name] = `${earlier}${name === 'cookie' ? ';' : ','} ${value}`;
}
