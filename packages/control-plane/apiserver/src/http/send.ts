/**
 * Sends HTTP responses in pieces with backpressure, so that a socket buffers only one piece at a time. A client that
 * reads nothing for `unreadMaxMs` is disconnected.
 */
// oxlint-disable-next-line flotilla/bounded-read -- it collects the server's own answer
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { createGzip } from 'node:zlib';
import type { Clock } from '@flotilla/base';
import type { HttpRequest, HttpResponse } from '@flotilla/wire';
import type { Answer, Body, Headers, StreamAnswer } from './exchange.ts';

const pieceBytes = 256 * 1024;
/** The time that a client has to read one piece of a response before it is disconnected. */
const unreadMaxMs = 60_000;

/** Sends a non-streaming response. Resolves when the response has been written or the client has disconnected. */
export async function sendWhole(
  request: HttpRequest,
  response: HttpResponse,
  { code, headers, body }: Answer,
  clock: Clock,
): Promise<void> {
  const head = headOf(headers);
  const size = bodyByteLength(body);
  if (code !== 304) head['content-length'] = String(size);
  // Close the connection if the request body was not read completely, because the connection cannot be reused then.
  if (!request.complete) head['connection'] = 'close';
  response.writeHead(code, head);
  const taken = waiter(response, clock);
  const isSmall = size < pieceBytes;
  // Cork the response so that the buffers of a small body are sent in one write, when `end` uncorks it.
  if (isSmall && isBuffers(body)) response.cork();
  let last: Buffer | string | undefined;
  for (const piece of request.method === 'HEAD' || code === 304 ? [] : piecesOf(body)) {
    if (last !== undefined && isSmall) response.write(last);
    // Yield to the event loop after each piece, so that a fast client cannot monopolize it.
    else if (last !== undefined) await (response.write(last) ? nextTurn() : taken('drain').then(() => nextTurn()));
    if (response.destroyed) return;
    last = piece;
  }
  // Pass the last piece to `end`: a separate `end` would cost another write.
  response.end(last);
  if (!response.writableFinished) await taken('finish');
}

export async function sendStream(
  response: HttpResponse,
  { code, headers, chunks }: StreamAnswer,
  { signal, clock }: { readonly signal: AbortSignal; readonly clock: Clock },
): Promise<void> {
  response.writeHead(code, headOf(headers));
  response.flushHeaders();
  const taken = waiter(response, clock);
  for await (const pieces of chunks) {
    if (signal.aborted) break;
    if (!writeTogether(response, pieces)) await taken('drain');
  }
  response.end();
}

/**
 * Writes several buffers to the response in one operation. Returns false if the caller must wait for `drain` before
 * writing more.
 */
function writeTogether(response: HttpResponse, pieces: readonly Buffer[]): boolean {
  const size = pieces.reduce((sum, { length }) => sum + length, 0);
  // Concatenating small buffers is cheaper than writing each of them as a separate HTTP chunk.
  if (size <= pieceBytes) return size === 0 || response.write(Buffer.concat(pieces, size));
  response.cork();
  let hasCapacity = true;
  for (const piece of pieces) hasCapacity = response.write(piece);
  response.uncork();
  return hasCapacity;
}

/**
 * Returns the memory, in bytes, that a response body occupies until it is sent. A body that is generated from cached
 * objects counts as 0.
 */
export function ownBytes(body: Body): number {
  return isWhole(body) || isBuffers(body) ? bodyByteLength(body) : 0;
}

function isWhole(body: Body): body is Buffer | string {
  return typeof body === 'string' || Buffer.isBuffer(body);
}

function isBuffers(body: Body): body is readonly Buffer[] {
  return Array.isArray(body);
}

export function bodyByteLength(body: Body): number {
  if (isBuffers(body)) return body.reduce((sum, { length }) => sum + length, 0);
  return isWhole(body) ? Buffer.byteLength(body) : body.size;
}

function partsOf(body: Body): Iterable<Buffer> {
  if (typeof body === 'string') return [Buffer.from(body)];
  if (isBuffers(body)) return body;
  return Buffer.isBuffer(body) ? [body] : body.parts();
}

function piecesOf(body: Body): Iterable<Buffer | string> {
  if (isBuffers(body) && bodyByteLength(body) < pieceBytes) return body;
  if (!isWhole(body) || body.length >= pieceBytes) return slicesOf(body);
  return body.length === 0 ? [] : [body];
}

function* slicesOf(body: Body): Generator<Buffer, void> {
  let parts: Buffer[] = [];
  let size = 0;
  for (const part of partsOf(body)) {
    for (let start = 0; start < part.length; start += pieceBytes) {
      const slice = part.length <= pieceBytes ? part : part.subarray(start, start + pieceBytes);
      parts.push(slice);
      size += slice.length;
      if (size < pieceBytes) continue;
      yield Buffer.concat(parts);
      parts = [];
      size = 0;
    }
  }
  if (size > 0) yield Buffer.concat(parts);
}

function headOf(headers: Headers): Record<string, string | string[]> {
  const head: Record<string, string | string[]> = {
    'x-content-type-options': 'nosniff',
    'cache-control': 'no-cache, private',
  };
  for (const [name, value] of Object.entries(headers)) head[name] = typeof value === 'string' ? value : [...value];
  return head;
}

/**
 * Returns a function that waits for an event of the response, or for the connection to close. If neither happens within
 * `unreadMaxMs`, it destroys the response.
 */
function waiter(response: HttpResponse, clock: Clock): (event: 'drain' | 'finish') => Promise<void> {
  return (event) =>
    new Promise((resolve) => {
      const timer = clock.after(unreadMaxMs, () => response.destroy());
      const finish = (): void => {
        timer.cancel();
        response.off(event, finish);
        response.off('close', finish);
        resolve();
      };
      response.on(event, finish);
      response.on('close', finish);
      if (response.destroyed) finish();
    });
}

/** Minimum size of a response that is compressed. Smaller responses are not worth the CPU time. */
const minBytes = 128 * 1024;

/** Compresses a large response with gzip if the client accepts that, as kube-apiserver does. */
export function compressIfAccepted({ headers }: HttpRequest, answer: Answer): Answer | Promise<Answer> {
  if (answer.code !== 200 || bodyByteLength(answer.body) < minBytes) return answer;
  return /(?:^|,)\s*gzip\s*(?:,|$)/.test(headers['accept-encoding']?.toString() ?? '') ? gzipped(answer) : answer;
}

async function gzipped(answer: Answer): Promise<Answer> {
  const body = await pipeline(slicesOf(answer.body), createGzip({ level: 1, chunkSize: pieceBytes }), buffer);
  const vary = [answer.headers['vary'] ?? [], 'Accept-Encoding'].flat().join(', ');
  return { ...answer, headers: { ...answer.headers, 'content-encoding': 'gzip', vary }, body };
}
