/**
 * Keeps event loop iterations short when thousands of nodes reconnect at once. Flow control seats limit concurrency,
 * but all requests share one thread. So each iteration starts only one TLS handshake and a few node requests, and other
 * clients are served in between.
 *
 * Before its handshake, a client is not authenticated, and behind a load balancer all clients have the same address.
 * However, all instances of a program send a ClientHello of the same size. So handshakes are grouped by that size and
 * the groups are served round-robin, which keeps kubectl from waiting behind all the kubelets. This is no defense
 * against an attacker, who can send any size. Within a group the order is LIFO, because the oldest handshakes are about
 * to time out.
 *
 * Limits, for each API server:
 * - At most `maxRequests` node requests wait. If another arrives, the oldest ones start early. Only priority and
 *   fairness rejects requests, never pacing.
 * - At most `maxHandshakes` handshakes wait, each for at most `tlsHandshakeTimeoutMs`. If another arrives, the oldest
 *   connection of the largest group is closed, and its client retries.
 * - `inLockstep` delays the requests of one iteration until that iteration ends, using a single promise.
 */
import type { Server, Socket } from 'node:net';
import { type Clock, atTurnEnd, tlsHandshakeTimeoutMs } from '@flotilla/base';

const leastRequestsPerTurn = 8;
/**
 * The fraction of the queued node requests that start in one event loop iteration. A long queue therefore drains
 * faster, so that Leases are renewed even if other work slows the event loop.
 */
const requestSharePerTurn = 1 / 64;
/**
 * Node.js accepts only one connection from the kernel's FIFO backlog per event loop iteration. To keep iterations short
 * while new connections arrive, queued TLS handshakes and node requests are held back. This happens only in every other
 * period of this length, so that a connection flood cannot stop them completely.
 */
const acceptPeriodMs = 100;

export interface PacingLimits {
  readonly maxRequests: number;
  readonly maxHandshakes: number;
}

/** The default limits allow four waiting requests and four waiting handshakes for each of 5,000 nodes. */
const defaultLimits: PacingLimits = { maxRequests: 20_000, maxHandshakes: 20_000 };

interface Handshake {
  begin(): void;
  /** Closes the connection. */
  drop(): void;
}

/** Spreads the TLS handshakes and node requests of one API server over event loop iterations. */
export class TurnPacer {
  readonly #clock: Clock;
  readonly #limits: PacingLimits;
  readonly #requests: (() => void)[] = [];
  /**
   * The waiting handshakes, as one stack for each ClientHello size. The map's order is the round-robin order. Empty
   * stacks are removed.
   */
  readonly #handshakes = new Map<number, Handshake[]>();
  #handshakeCount = 0;
  #isScheduled = false;
  #hasAccepted = false;
  #turnEnd: Promise<void> | undefined;

  constructor(clock: Clock, limits: PacingLimits = defaultLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  /**
   * Resolves at the end of the current event loop iteration, for all requests that arrived in it. These requests then
   * advance together, one `await` at a time, so they all run a step while its code is in the CPU caches. If they ran
   * one after another, that code would be evicted in between, because the whole write path is far too large for those
   * caches.
   */
  inLockstep(): Promise<void> {
    return (this.#turnEnd ??= new Promise((resolve) => {
      atTurnEnd(() => {
        this.#turnEnd = undefined;
        resolve();
      });
    }));
  }

  /** Resolves when a node's request may begin. */
  paceNodeRequest(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#requests.length >= this.#limits.maxRequests) this.#beginRequests();
      this.#requests.push(resolve);
      this.#schedule();
    });
  }

  /**
   * Wraps the TLS server's current `connection` listeners, so that each new connection is queued before its handshake
   * starts.
   * @param divert is offered each connection with its first bytes, and resolves to true if it has taken it
   */
  paceHandshakes(server: Server, divert?: (socket: Socket, hello: Buffer) => Promise<boolean> | false): void {
    const listeners = server.listeners('connection') as ((this: Server, socket: Socket) => void)[];
    server.removeAllListeners('connection').on('connection', (socket: Socket) => {
      this.#hasAccepted = true;
      const drop = (): void => void socket.destroy();
      const timer = this.#clock.after(tlsHandshakeTimeoutMs, drop);
      socket.once('close', () => timer.cancel());
      socket.on('error', drop).once('end', drop);
      socket.once('readable', () => {
        const hello = socket.read() as Buffer | null;
        if (!hello) return;
        const begin = (): void => {
          if (socket.destroyed) return;
          timer.cancel();
          socket.off('end', drop).unshift(hello);
          for (const listener of listeners) listener.call(server, socket);
        };
        const [size, handshake] = [hello.length, { begin, drop }];
        const queue = (): void => {
          this.#queueHandshake(size, handshake);
          socket.once('close', () => this.#withdrawHandshake(size, handshake));
        };
        const diverted = divert?.(socket, hello) ?? false;
        if (diverted === false) queue();
        else void diverted.then((isTaken) => isTaken || socket.destroyed || queue());
      });
    });
  }

  #queueHandshake(size: number, handshake: Handshake): void {
    if (this.#handshakeCount >= this.#limits.maxHandshakes) this.#dropOldestHandshake();
    const stack = this.#handshakes.get(size) ?? [];
    stack.push(handshake);
    this.#handshakes.set(size, stack);
    this.#handshakeCount++;
    this.#schedule();
  }

  /** Removes a handshake from the queue. Does nothing if the handshake has already started. */
  #withdrawHandshake(size: number, handshake: Handshake): void {
    const stack = this.#handshakes.get(size) ?? [];
    const index = stack.indexOf(handshake);
    if (index < 0) return;
    stack.splice(index, 1);
    this.#handshakeCount--;
    if (stack.length === 0) this.#handshakes.delete(size);
  }

  #dropOldestHandshake(): void {
    const [size, [oldest]] = [...this.#handshakes].reduce((most, one) => (one[1].length > most[1].length ? one : most));
    if (!oldest) return;
    this.#withdrawHandshake(size, oldest);
    oldest.drop();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#requests.length + this.#handshakeCount === 0) return;
    this.#isScheduled = true;
    atTurnEnd(() => {
      const isPaused = this.#hasAccepted && this.#clock.monotonicMs() % (2 * acceptPeriodMs) < acceptPeriodMs;
      this.#isScheduled = this.#hasAccepted = false;
      if (!isPaused) {
        this.#beginRequests();
        this.#beginHandshake();
      }
      this.#schedule();
    });
  }

  #beginRequests(): void {
    const count = Math.max(leastRequestsPerTurn, this.#requests.length * requestSharePerTurn);
    for (const begin of this.#requests.splice(0, count)) begin();
  }

  #beginHandshake(): void {
    const [first] = this.#handshakes;
    if (!first) return;
    const [size, stack] = first;
    this.#handshakes.delete(size);
    if (stack.length > 1) this.#handshakes.set(size, stack);
    this.#handshakeCount--;
    stack.pop()?.begin();
  }
}
