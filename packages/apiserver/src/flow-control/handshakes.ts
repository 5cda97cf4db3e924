/**
 * Paces TLS handshakes, for when thousands of nodes connect at once. Each new connection brings a burst of lists and
 * watches, so one begins per turn of the event loop: the busier the server is, the longer its turns, and the fewer get in.
 *
 * Clients are not authenticated yet, and behind a load balancer they share an address. But all instances of a program send
 * a ClientHello of the same size, so there is a queue for each size, and the queues take turns. An administrator's kubectl
 * thus does not wait behind the kubelets. This is no defense against an attacker, who can send any size.
 */
import type { Server, Socket } from 'node:net';
import { atTurnEnd, tlsHandshakeTimeoutMs } from '@flotilla/base';

/** Node accepts one connection per turn. Handshakes pause for up to this many, so that clients wait here and not in the kernel. */
const acceptsPerHandshake = 64;

/** Takes over the `connection` listeners that the TLS server has now. */
export function paceHandshakes(server: Server): void {
  const listeners = server.listeners('connection') as ((this: Server, socket: Socket) => void)[];
  /** By size of the first bytes, in the order of their turns. None is empty. */
  const queues = new Map<number, Set<() => void>>();
  let [isScheduled, hasAccepted, pausedTurns] = [false, false, 0];

  const schedule = (): void => {
    if (!isScheduled && queues.size > 0) atTurnEnd(beginOne);
    isScheduled ||= queues.size > 0;
  };
  const beginOne = (): void => {
    pausedTurns = hasAccepted ? (pausedTurns + 1) % acceptsPerHandshake : 0;
    isScheduled = hasAccepted = false;
    const [first] = queues;
    if (first && pausedTurns === 0) {
      const [size, queue] = first;
      const [begin] = queue;
      queues.delete(size);
      queues.set(size, queue);
      begin?.();
    }
    schedule();
  };

  server.removeAllListeners('connection').on('connection', (socket: Socket) => {
    hasAccepted = true;
    const drop = (): void => void socket.destroy();
    const timer = setTimeout(drop, tlsHandshakeTimeoutMs);
    // A client that gives up while it waits costs no handshake.
    socket
      .on('error', drop)
      .once('end', drop)
      .once('close', () => clearTimeout(timer));
    socket.once('readable', () => {
      const hello = socket.read() as Buffer | null;
      if (!hello) return;
      const queue = queues.get(hello.length) ?? new Set();
      const leave = (): void => void (queue.delete(begin) && queue.size === 0 && queues.delete(hello.length));
      const begin = (): void => {
        leave();
        if (socket.destroyed) return;
        clearTimeout(timer);
        socket.off('end', drop).off('close', leave).unshift(hello);
        for (const listener of listeners) listener.call(server, socket);
      };
      socket.once('close', leave);
      queues.set(hello.length, queue.add(begin));
      schedule();
    });
  });
}
