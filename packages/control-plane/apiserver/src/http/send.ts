/**
 * Sends answers in pieces, as fast as the client reads them, so that a socket buffers only one piece. A client that
 * reads nothing for a while is disconnected.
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
/** Time in which a client has to take a piece, milliseconds. */
const unreadMaxMs = 60_000;

/** Resolves when the answer has left, or its client has gone. */
export async function sendWhole(
  request: HttpRequest,
  response: HttpResponse,
  { code, headers, body }: Answer,
  clock: Clock,
): Promise<void> {
  const head = headOf(headers);
  const size = bodyByteLength(body);
  if (code !== 304) head['content-length'] = String(size);
  // A body that was not read to its end leaves the connection unusable.
  if (!request.complete) head['connection'] = 'close';
  response.writeHead(code, head);
  const taken = waiter(response, clock);
  const isSmall = size < pieceBytes;
  // The buffers of a small body leave in one write, when `end` uncorks the response.
  if (isSmall && isBuffers(body)) response.cork();
  let last: Buffer | string | undefined;
  for (const piece of request.method === 'HEAD' || code === 304 ? [] : piecesOf(body)) {
    if (last !== undefined && isSmall) response.write(last);
    // A client that reads as fast as the pieces are made must not have the event loop to itself.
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

/** @returns false when the client has to take something first */
function writeTogether(response: HttpResponse, pieces: readonly Buffer[]): boolean {
  const size = pieces.reduce((sum, { length }) => sum + length, 0);
  // To copy them into one costs less than to hand them over one by one, each as a chunk of its own.
  if (size <= pieceBytes) return size === 0 || response.write(Buffer.concat(pieces, size));
  response.cork();
  let hasCapacity = true;
  for (const piece of pieces) hasCapacity = response.write(piece);
  response.uncork();
  return hasCapacity;
}

/** Bytes that are kept for this answer alone, until it has left. */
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

/** Waits for an event, or for the end of the connection, which comes by itself after a while. */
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

/** Below this, it is not worth the time. */
const minBytes = 128 * 1024;

/** Compresses large answers for clients that accept it, as kube-apiserver does. */
export function compressIfAccepted({ headers }: HttpRequest, answer: Answer): Answer | Promise<Answer> {
  if (answer.code !== 200 || bodyByteLength(answer.body) < minBytes) return answer;
  return /(?:^|,)\s*gzip\s*(?:,|$)/.test(headers['accept-encoding']?.toString() ?? '') ? gzipped(answer) : answer;
}

async function gzipped(answer: Answer): Promise<Answer> {
  const body = await pipeline(slicesOf(answer.body), createGzip({ level: 1, chunkSize: pieceBytes }), buffer);
  const vary = [answer.headers['vary'] ?? [], 'Accept-Encoding'].flat().join(', ');
  return { ...answer, headers: { ...answer.headers, 'content-encoding': 'gzip', vary }, body };
}
