/** Copies the body and the trailers of a pod's response to the client. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { MessageChannel } from 'node:worker_threads';
import { endWithTrailers, sendHeaders } from './messages.ts';

/**
 * The minimum size of a body chunk that is freed explicitly after it was written. Smaller chunks are left to the
 * garbage collector, and may share their memory with other Buffers.
 */
const minFreedBytes = 16 * 1024;

/**
 * A closed MessagePort that is used to free buffers: an ArrayBuffer that is transferred through it is freed at once.
 * `ArrayBuffer.prototype.transfer` could do the same, but Node 20 lacks it.
 */
const { port1: closedPort } = new MessageChannel();
closedPort.close();

/**
 * Like `pipe`, but frees each large chunk as soon as it is written. Otherwise V8 would collect its whole heap after every few dozen
 * megabytes, and each chunk would get fresh pages from the kernel.
 */
export function relayBody(answer: IncomingMessage, response: ServerResponse): void {
  // Fast path: most responses arrive from the pod in one read. Send such a body to the client in a single write,
  // together with the headers. Asking for one byte too many returns the whole body and ends the stream. Without a size,
  // Node 26 would return only the first chunk.
  if (answer.complete && answer.rawTrailers.length === 0)
    return void response.end((answer.read(answer.readableLength + 1) as Buffer | null) ?? '');
  // Node holds headers back until the first write, but an event stream may stay silent for long.
  if (answer.readableLength === 0) sendHeaders(response);
  answer.on('data', (chunk: Buffer) => {
    if (!response.write(chunk, (error) => error ?? free(chunk))) answer.pause();
  });
  response.on('drain', () => answer.resume());
  answer.on('end', () => endWithTrailers(response, answer.trailers));
}

function free({ buffer, length }: Buffer): void {
  if (length >= minFreedBytes && length === buffer.byteLength) closedPort.postMessage(null, [buffer as ArrayBuffer]);
}
