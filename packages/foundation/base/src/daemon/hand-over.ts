/**
 * Passes accepted connections from the supervisor to a daemon over their IPC channel. The daemon acknowledges each
 * message, in order.
 *
 * A process that has begun to read from a socket can't stop that without closing it. Such a socket is passed in two
 * steps, while its client waits for an answer: the daemon holds it back until the sender has closed its own descriptor.
 */
import { Socket } from 'node:net';
import { type Clock } from '../time/clock.ts';
import { isRecord } from '../is-record.ts';
import type { ChildProcess } from '../child-process/index.ts';

/**
 * A server to which a balancer hands over accepted connections. Its promises never reject, and stay pending while the
 * server hangs.
 */
export interface Acceptor {
  /** Checks that the server is responsive. Resolves to false if the server has exited. */
  ping(): Promise<boolean>;
  /**
   * Hands a socket over to the server. Resolves to false if the server did not take it, in which case the socket is
   * untouched and can go to another server.
   */
  accept(socket: Socket, details: ConnectionDetails): Promise<boolean>;
}

export interface ConnectionDetails {
  /** The maximum number of connections per client, as configured for the listener that has accepted this connection. */
  readonly maxPerClient?: number | undefined;
  /** Tells a server that also speaks plain HTTP that the connection came to a port for TLS. */
  readonly isTls?: boolean;
  /** The bytes that the sender has already read. The client must send nothing more until it gets an answer. */
  readonly received?: Buffer;
}

/**
 * Serves a connection that another process or component has accepted. If the daemon is closing, returns false and
 * leaves the socket untouched.
 */
export type Accept = (...args: Parameters<Acceptor['accept']>) => boolean;

/**
 * How long to wait for a handed-over socket to be acknowledged before sending a ping. Node silently drops the message
 * if the daemon has no free file descriptor, and the reply to the ping reveals that loss.
 */
const lossCheckMs = 1000;

/** Creates the supervisor's side of the handover, which sends sockets to a child process. */
export function createChildAcceptor(child: ChildProcess, clock: Clock): Acceptor {
  const unanswered = new Map<number, (isAccepted: boolean) => void>();
  let nextId = 0;
  const settleUpTo = (lastId: number, isAccepted: boolean): void => {
    for (const [id, resolve] of unanswered) {
      if (id > lastId) break;
      unanswered.delete(id);
      resolve(id === lastId && isAccepted);
    }
  };
  child.on('message', (value) => {
    if (isRecord(value) && value['type'] === 'answer') settleUpTo(Number(value['id']), value['isAccepted'] === true);
  });
  // Listen for `exit` instead of `disconnect`, because Node delays `disconnect` while a socket is in transit.
  child.once('exit', () => settleUpTo(Infinity, false));
  const ask = (message: object, socket?: Socket): Promise<boolean> =>
    new Promise((resolve) => {
      if (!child.connected || child.exitCode !== null || child.signalCode !== null) return resolve(false);
      const id = nextId++;
      unanswered.set(id, resolve);
      // Send errors are ignored: they occur only if the daemon is exiting, and the `exit` handler then settles the
      // request.
      child.send({ ...message, id }, socket, { keepOpen: true }, () => undefined);
    });
  const ping = (): Promise<boolean> => ask({ type: 'ping' });
  return {
    ping,
    async accept(socket, { received, ...details }) {
      const lossCheck = clock.after(lossCheckMs, () => void ping());
      const held = nextId;
      const isAccepted = await ask(
        { type: 'connection', ...details, ...(received && { received: received.toString('base64') }) },
        socket,
      );
      lossCheck.cancel();
      // This closes only the supervisor's file descriptor. The connection stays open in the daemon.
      if (isAccepted) socket.destroy();
      if (isAccepted && received) await ask({ type: 'release', held });
      return isAccepted;
    },
  };
}

/**
 * Sets up the daemon's side of the handover. The daemon acknowledges a socket before reading from it, so the supervisor
 * can safely pass an unacknowledged socket to another daemon.
 */
export function acceptFromSupervisor(accept: Accept): void {
  const heldBack = new Map<unknown, () => void>();
  const holdBack = (id: unknown, socket: Socket, received: string, details: ConnectionDetails): true => {
    socket.on('error', () => socket.destroy()).unshift(Buffer.from(received, 'base64'));
    heldBack.set(id, () => void (socket.destroyed || accept(socket, details) || socket.destroy()));
    return true;
  };
  process.on('message', (value, handle) => {
    if (!isRecord(value) || value['id'] === undefined) return;
    const { type, id, maxPerClient, isTls, received, held } = value;
    heldBack.get(held)?.();
    heldBack.delete(held);
    const socket = handle instanceof Socket ? handle : undefined;
    const details = { ...(typeof maxPerClient === 'number' && { maxPerClient }), ...(isTls === true && { isTls }) };
    const take = (one: Socket): boolean =>
      typeof received === 'string' ? holdBack(id, one, received, details) : accept(one, details);
    const isAccepted = socket ? take(socket) : type === 'ping';
    if (!isAccepted) socket?.destroy();
    // Send errors are ignored, because the `disconnect` event already reports that the supervisor has exited.
    process.send?.({ type: 'answer', id, isAccepted }, undefined, {}, () => undefined);
  });
}
