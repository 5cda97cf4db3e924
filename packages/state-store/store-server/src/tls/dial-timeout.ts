/**
 * Limits how long a member dials the address to which a peer's name resolved, because DNS may learn a peer's new address
 * only after the peer has started.
 */
import { lookup } from 'node:dns';
import type { Socket } from 'node:net';
import { systemClock } from '@flotilla/base';

/** etcd's dial timeout at the default election timeout. */
const dialTimeoutMs = 2000;
const resolveAgainMs = 200;

/**
 * Destroys a new socket if it does not connect in time, or if its host's name meanwhile resolves only to other addresses.
 * Neither the first DNS query nor a TLS handshake counts toward the time.
 */
export function limitDialing(socket: Socket): Socket {
  return socket.once('lookup', (error: Error | null, dialed: string, _family: unknown, host: string) => {
    if (error || socket.destroyed) return;
    let isDialing = true;
    const timeout = systemClock.after(dialTimeoutMs, () =>
      socket.destroy(new Error('the connection attempt timed out')),
    );
    const resolveAgain = (): void =>
      lookup(host, { all: true }, (failure, found) => {
        if (!isDialing) return;
        const hasMoved = !failure && found.every(({ address }) => address !== dialed);
        if (hasMoved) socket.destroy(new Error(`${host} no longer resolves to ${dialed}`));
        else next = systemClock.after(resolveAgainMs, resolveAgain);
      });
    let next = systemClock.after(resolveAgainMs, resolveAgain);
    const stop = (): void => {
      isDialing = false;
      timeout.cancel();
      next.cancel();
    };
    socket.once('connect', stop).once('close', stop);
  });
}
