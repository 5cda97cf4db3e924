/**
 * Sends HTTP responses in pieces with backpressure, so that a socket buffers at most a few pieces. A client that reads
 * nothing for `unreadMaxMs` is disconnected.
 */
import { once } from 'node:events';
import { createGzip } from 'node:zlib';
import { type Clock, markHandled } from '@flotilla/base';
import type { HttpRequest, HttpResponse } from '@flotilla/wire';
import { type ClientMemory, streamBufferBytes } from '../request/client-memory.ts';
import { nextStep, stepBytes } from '../request/scheduler.ts';
import type { Answer, Body, Headers, StreamAnswer } from './exchange.ts';

const pieceBytes = 2 * stepBytes;
/**
 * The amount that is written without waiting for the client, while memory is plentiful. A socket reports at most one
 * `drain` in each event loop iteration, and a busy server's iterations are long.
 */
const aheadMaxBytes = 1024 * 1024;
/** The time that a client has to read one piece of a response before it is disconnected. */
const unreadMaxMs = 60_000;

/** Minimum size of a response that is compressed, as in kube-apiserver. */
const gzipMinBytes = 128 * 1024;

export interface Pacing {
  readonly clock: Clock;
  readonly memory: ClientMemory;
}

/**
 * Sends a non-streaming response. Resolves when the response has been written or the client has disconnected.
 * @returns the size of the body as it was sent
 */
export async function sendWhole(
  request: HttpRequest,
  response: HttpResponse,
  answer: Answer,
  pacing: Pacing,
): Promise<number> {
  const { code, headers, body } = answer;
  const head = headOf(headers);
  const size = sizeOf(body);
  const isLarge = size === undefined || size >= gzipMinBytes;
  const isGzip = isLarge && code === 200 && acceptsGzip(request);
  if (isGzip)
    Object.assign(head, {
      'content-encoding': 'gzip',
      vary: [head['vary'] ?? [], 'Accept-Encoding'].flat().join(', '),
    });
  else if (code !== 304 && size !== undefined) head['content-length'] = String(size);
  // Close the connection if the request body was not read completely, because the connection cannot be reused then.
  if (!request.complete) head['connection'] = 'close';
  response.writeHead(code, head);
  const taken = waiter(response, pacing.clock);
  let sentBytes = size ?? 0;
  if (request.method === 'HEAD' || code === 304) response.end();
  else if (isLarge) sentBytes = await sendPieces(response, body, { ...pacing, isGzip });
  else sendAtOnce(response, body);
  if (!response.writableFinished) await taken('finish');
  return sentBytes;
}

export function acceptsGzip({ headers }: HttpRequest): boolean {
  return /(?:^|,)\s*gzip\s*(?:,|$)/.test(headers['accept-encoding']?.toString() ?? '');
}

function sendAtOnce(response: HttpResponse, body: Body): void {
  if (isWhole(body)) return void response.end(body.length === 0 ? undefined : body);
  const parts = [...partsOf(body)];
  const last = parts.pop();
  // Cork the response so that the buffers are sent in one write, when `end` uncorks it.
  response.cork();
  for (const part of parts) response.write(part);
  // Pass the last part to `end`: a separate `end` would cost another write.
  response.end(last);
}

/** Computes each piece in a step of its own, and only as fast as the client takes them. */
async function sendPieces(
  response: HttpResponse,
  body: Body,
  options: Pacing & { readonly isGzip: boolean },
): Promise<number> {
  const { clock, memory, isGzip } = options;
  const taken = waiter(response, clock);
  const holding = memory.openPiece(() => response.destroy());
  const gzip = isGzip ? createCompressor() : undefined;
  let [sentBytes, aheadBytes] = [0, 0];
  try {
    await memory.nextPiece();
    for (const plain of piecesOf(body)) {
      holding.set(aheadBytes + plain.length + streamBufferBytes);
      const piece = gzip ? await gzip.compress(plain) : plain;
      sentBytes += piece.length;
      aheadBytes = piece.length === 0 || response.write(piece) ? 0 : aheadBytes + piece.length;
      if (aheadBytes > 0 && aheadBytes < aheadMaxBytes && memory.isPlentiful) await nextStep();
      else {
        if (aheadBytes > 0) await taken('drain');
        holding.set((aheadBytes = 0));
        await memory.nextPiece();
      }
      if (response.destroyed) return sentBytes;
    }
    const last = await gzip?.finish();
    response.end(last);
    return sentBytes + (last?.length ?? 0);
  } finally {
    holding.set(0);
    gzip?.close();
  }
}

/** Creates a gzip stream whose methods resolve with the output that has become available. */
function createCompressor() {
  const gzip = createGzip({ level: 1, chunkSize: 64 * 1024 });
  const output: Buffer[] = [];
  gzip.on('data', (chunk: Buffer) => output.push(chunk));
  const ended = once(gzip, 'end');
  markHandled(ended);
  return {
    async compress(piece: Buffer): Promise<Buffer> {
      await new Promise<void>((resolve, reject) => gzip.write(piece, (error) => (error ? reject(error) : resolve())));
      return Buffer.concat(output.splice(0));
    },
    async finish(): Promise<Buffer> {
      gzip.end();
      await ended;
      return Buffer.concat(output.splice(0));
    },
    close: () => gzip.destroy(),
  };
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
  return isWhole(body) || isBuffers(body) ? (sizeOf(body) ?? 0) : 0;
}

function isWhole(body: Body): body is Buffer | string {
  return typeof body === 'string' || Buffer.isBuffer(body);
}

function isBuffers(body: Body): body is readonly Buffer[] {
  return Array.isArray(body);
}

function sizeOf(body: Body): number | undefined {
  if (isBuffers(body)) return body.reduce((sum, { length }) => sum + length, 0);
  return isWhole(body) ? Buffer.byteLength(body) : body.size;
}

function partsOf(body: Body): Iterable<Buffer> {
  if (typeof body === 'string') return [Buffer.from(body)];
  if (isBuffers(body)) return body;
  return Buffer.isBuffer(body) ? [body] : body.parts();
}

/** Splits the parts that are much larger than a step. */
function* piecesOf(body: Body): Generator<Buffer, void> {
  for (const part of partsOf(body)) {
    for (let start = 0; start < part.length; start += pieceBytes) yield part.subarray(start, start + pieceBytes);
  }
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
