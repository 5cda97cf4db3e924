/**
 * Limits how long a member dials the address to which a peer's name resolved. DNS may learn a peer's new address only
 * after the peer has started, and the name is not resolved again until the attempt at the old address has failed.
 */
import type { Socket } from 'node:net';
import { systemClock } from '@flotilla/base';

/** etcd's dial timeout at the default election timeout. */
const dialTimeoutMs = 2000;

/** Destroys a new socket unless it connects in time. Neither the DNS query nor a TLS handshake counts. */
export function limitDialing(socket: Socket): Socket {
  return socket.once('lookup', () => {
    if (socket.destroyed) return;
    const timer = systemClock.after(dialTimeoutMs, () => socket.destroy(new Error('the connection attempt timed out')));
    socket.once('connect', () => timer.cancel()).once('close', () => timer.cancel());
  });
}
