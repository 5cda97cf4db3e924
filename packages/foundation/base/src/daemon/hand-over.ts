/**
 * Passes accepted connections from the supervisor to a daemon over their IPC channel. The daemon acknowledges each
 * message, in order.
 *
 * A process that has begun to read from a socket can't stop that without closing it. Such a socket is passed in two
 * steps, while its client waits for an answer: the daemon holds it back until the sender has closed its own descriptor.
 */
import { Socket } from 'node:net';
import type { Clock, Timer } from '../time/clock.ts';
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

/** How long a client waits while no server accepts any connection, before its connection is closed. */
const holdTimeoutMs = 5000;
/** While clients are waiting, the queue pings one more server at this interval. */
const pingIntervalMs = 25;

export interface HandOverQueueOptions {
  /** Returns the servers that are running. A server must be represented by the same object in every call. */
  readonly acceptors: () => readonly Acceptor[];
  readonly details: ConnectionDetails;
  readonly onTaken: (client: Socket) => void;
  readonly clock: Clock;
}

/**
 * Spreads connections for a process that can't serve them itself, unlike the owner of a `WorkerPool`.
 *
 * A socket that has been sent to a server cannot be taken back. So a server receives one socket at a time, and only
 * right after it has answered a ping or accepted the previous socket. A hung server therefore leaves only a ping
 * unanswered, and does not hold up a client. Meanwhile clients wait in a single queue, which also covers the start of a
 * cluster, when clients are up before the servers.
 */
export function createHandOverQueue({ acceptors, details, onTaken, clock }: HandOverQueueOptions) {
  /** The waiting clients, oldest first, each with the monotonic time at which it was queued. */
  const waiting = new Map<Socket, number>();
  const asked = new Set<Acceptor>();
  let rotation = 0;
  let lastTakenMs = -Infinity;
  let pings: Timer | undefined;
  let isClosed = false;

  function hold(client: Socket): void {
    if (isClosed || client.destroyed) return void client.destroy();
    waiting.set(client, clock.monotonicMs());
    pings ??= clock.every(pingIntervalMs, () => {
      for (const [oldest, sinceMs] of waiting) {
        if (clock.monotonicMs() - Math.max(sinceMs, lastTakenMs) < holdTimeoutMs) break;
        oldest.destroy();
      }
      if (waiting.size > 0) return askNext();
      pings?.cancel();
      pings = undefined;
    });
  }

  /** Offers the waiting clients to the next server, round-robin among those that owe no answer. */
  function askNext(): void {
    const free = acceptors().filter((one) => !asked.has(one));
    const acceptor = free[rotation++ % free.length];
    if (!acceptor) return;
    asked.add(acceptor);
    void feed(acceptor).finally(() => asked.delete(acceptor));
  }

  async function feed(acceptor: Acceptor): Promise<void> {
    if (!(await acceptor.ping())) return;
    for (const client of waiting.keys()) {
      waiting.delete(client);
      if (!(await acceptor.accept(client, details))) return hold(client);
      onTaken(client);
      lastTakenMs = clock.monotonicMs();
    }
  }

  return {
    add: (client: Socket): void => {
      client.once('close', () => waiting.delete(client));
      hold(client);
      askNext();
    },
    /** The caller destroys the clients that are still waiting. */
    close(): void {
      isClosed = true;
      pings?.cancel();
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
