/** Two connections that pass on what each of them receives, as proxies do. */
import type { Socket } from 'node:net';

/** A connection whose one side has ended may stay silent for this time, milliseconds: the other side may be gone without a word. */
const halfClosedIdleMs = 300_000;

/**
 * Pipes both ways, with back-pressure, until both sides have ended and everything was written. The end of one side ends the other side's
 * reading alone, and a connection that breaks breaks the other one.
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
  from.pipe(to);
}

/** Only plain TCP has resets: Node throws for any other socket. */
function cutOff(socket: Socket): void {
  if (socket.remoteFamily === undefined || 'encrypted' in socket) socket.destroy();
  else socket.resetAndDestroy();
}
