/** Joins two connections so that each forwards what it receives to the other, as in a proxy. */
import type { Socket } from 'node:net';
import { forwardThroughSharedBuffer } from './shared-read-buffer.ts';
import { countSpentBytes } from './spent-buffers.ts';

/** Idle timeout of a half-closed connection. */
const halfClosedIdleMs = 300_000;

/**
 * Pipes data between two sockets in both directions, with backpressure, until both have ended and all data is flushed.
 * When one socket ends, the other is half-closed. When one socket fails, the other is reset.
 */
export function joinSockets(one: Socket, other: Socket): void {
  passOn(one, other);
  passOn(other, one);
}

function passOn(from: Socket, to: Socket): void {
  from.allowHalfOpen = true;
  from.on('error', () => from.destroy());
  from.once('end', () => to.setTimeout(halfClosedIdleMs, () => cutOff(to)));
  from.once('close', () => {
    const isDone = from.readableEnded && from.writableFinished;
    if (!isDone && !to.destroyed) cutOff(to);
  });
  if (!forwardThroughSharedBuffer(from, to)) from.on('data', ({ length }: Buffer) => countSpentBytes(length));
  // If `forwardThroughSharedBuffer` succeeded, the data bypasses this pipe. The pipe then only makes `from` start
  // reading, and ends `to` when `from` ends.
  from.pipe(to);
}

/**
 * Aborts a socket, with a TCP reset if possible. TLS and Unix sockets are only destroyed, because Node throws on an
 * attempt to reset them.
 */
function cutOff(socket: Socket): void {
  if (socket.remoteFamily === undefined || 'encrypted' in socket) socket.destroy();
  else socket.resetAndDestroy();
}
