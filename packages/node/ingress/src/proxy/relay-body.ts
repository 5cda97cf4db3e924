/** Copies the body of a pod's response to the client. */
import type { IncomingMessage } from 'node:http';
import type { Writable } from 'node:stream';
import { MessageChannel } from 'node:worker_threads';

/** Smaller chunks are left to the garbage collector. They may also share their memory with other Buffers. */
const minFreedBytes = 16 * 1024;

/** A buffer that is transferred through a closed port is freed at once. Node 20 has no `ArrayBuffer.prototype.transfer`. */
const { port1: closedPort } = new MessageChannel();
closedPort.close();

/**
 * Like `pipe`, but frees each large chunk as soon as it is written. Otherwise V8 would collect its whole heap after every few dozen
 * megabytes, and each chunk would get fresh pages from the kernel.
 */
export function relayBody(answer: IncomingMessage, response: Writable): void {
  // Most responses arrive in one read, and leave in one write together with their headers.
  if (answer.complete) return void response.end((answer.read() as Buffer | null) ?? '');
  answer.on('data', (chunk: Buffer) => {
    if (!response.write(chunk, (error) => error ?? free(chunk))) answer.pause();
  });
  response.on('drain', () => answer.resume());
  answer.on('end', () => response.end());
}

function free({ buffer, length }: Buffer): void {
  if (length >= minFreedBytes && length === buffer.byteLength) closedPort.postMessage(null, [buffer as ArrayBuffer]);
}
