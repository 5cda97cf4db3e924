/** Writes the chunks of a download to the client without leaving them to the garbage collector. */
import type { ServerResponse } from 'node:http';
import { MessageChannel } from 'node:worker_threads';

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
 * Like `write`, but frees a large chunk as soon as it is written. Otherwise V8 would collect its whole heap after every
 * few dozen megabytes, and each chunk would get fresh pages from the kernel.
 */
export function writeAndFree(response: ServerResponse, chunk: Buffer): boolean {
  return response.write(chunk, (error) => error ?? free(chunk));
}

function free({ buffer, length }: Buffer): void {
  if (length >= minFreedBytes && length === buffer.byteLength) closedPort.postMessage(null, [buffer as ArrayBuffer]);
}
