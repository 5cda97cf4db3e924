/**
 * Keeps the turns of the event loop short when thousands of nodes return at once. Seats limit concurrency, but all requests
 * share one thread. So each turn begins one TLS handshake and a few requests of nodes, and others are served in between.
 *
 * A client is not authenticated before its handshake, and behind a load balancer all share an address. But all instances of a
 * program send a ClientHello of the same size, so the sizes take turns, and kubectl does not wait behind our kubelets. This
 * is no defense against an attacker, who can send any size. Within a size the order is LIFO: the oldest are about to time out.
 */
import type { Server, Socket } from 'node:net';
import { atTurnEnd, tlsHandshakeTimeoutMs } from '@flotilla/base';

const leastRequestsPerTurn = 8;
/** A long queue moves faster, so that Leases are renewed even if other work makes the turns slow. */
const requestSharePerTurn = 1 / 64;
/**
 * Node accepts one connection per turn, and the kernel's backlog is FIFO. So paced work pauses while connections arrive, but only
 * in every other period of this length: a flood must not stop it.
 */
const acceptPeriodMs = 100;

const requests: (() => void)[] = [];
/** A stack for each size of ClientHello, in the order of their turns. None is empty. */
const handshakes = new Map<number, (() => void)[]>();
let isScheduled = false;
let hasAccepted = false;

let turnEnd: Promise<void> | undefined;

/**
 * Resolves at the end of the turn, for all of its requests at once. Each `await` then lets the others take the same step, so the
 * processor finds that step's code in its caches. A write runs through far more code than they hold.
 */
export function inLockstep(): Promise<void> {
  return (turnEnd ??= new Promise((resolve) => {
    atTurnEnd(() => {
      turnEnd = undefined;
      resolve();
    });
  }));
}

/** Resolves when a node's request may begin. */
export function paceNodeRequest(): Promise<void> {
  return new Promise((resolve) => {
    requests.push(resolve);
    schedule();
  });
}

/** Takes over the `connection` listeners that the TLS server has now. */
export function paceHandshakes(server: Server): void {
  const listeners = server.listeners('connection') as ((this: Server, socket: Socket) => void)[];
  server.removeAllListeners('connection').on('connection', (socket: Socket) => {
    hasAccepted = true;
    const drop = (): void => void socket.destroy();
    const timer = setTimeout(drop, tlsHandshakeTimeoutMs);
    socket.once('close', () => clearTimeout(timer));
    socket.on('error', drop).once('end', drop);
    socket.once('readable', () => {
      const hello = socket.read() as Buffer | null;
      if (!hello) return;
      const leave = queueHandshake(hello.length, () => {
        if (socket.destroyed) return;
        clearTimeout(timer);
        socket.off('end', drop).unshift(hello);
        for (const listener of listeners) listener.call(server, socket);
      });
      socket.once('close', leave);
    });
  });
}

/** Returns a function that withdraws the handshake, unless it has begun. */
function queueHandshake(size: number, begin: () => void): () => void {
  const stack = handshakes.get(size) ?? [];
  stack.push(begin);
  handshakes.set(size, stack);
  schedule();
  return () => {
    const index = stack.indexOf(begin);
    if (index < 0) return;
    stack.splice(index, 1);
    if (stack.length === 0) handshakes.delete(size);
  };
}

function schedule(): void {
  if (isScheduled || requests.length + handshakes.size === 0) return;
  isScheduled = true;
  atTurnEnd(() => {
    const isPaused = hasAccepted && performance.now() % (2 * acceptPeriodMs) < acceptPeriodMs;
    isScheduled = hasAccepted = false;
    if (!isPaused) beginSome();
    schedule();
  });
}

function beginSome(): void {
  const count = Math.max(leastRequestsPerTurn, requests.length * requestSharePerTurn);
  for (const begin of requests.splice(0, count)) begin();
  const [first] = handshakes;
  if (!first) return;
  const [size, stack] = first;
  handshakes.delete(size);
  if (stack.length > 1) handshakes.set(size, stack);
  stack.pop()?.();
}
