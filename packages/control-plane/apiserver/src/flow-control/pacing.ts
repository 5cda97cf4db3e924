/**
 * Keeps the turns of the event loop short when thousands of nodes return at once. Seats limit concurrency, but all requests
 * share one thread. So each turn begins one TLS handshake and a few requests of nodes, and others are served in between.
 *
 * A client is not authenticated before its handshake, and behind a load balancer all share an address. But all instances of a
 * program send a ClientHello of the same size, so the sizes take turns, and kubectl does not wait behind our kubelets. This
 * is no defense against an attacker, who can send any size. Within a size the order is LIFO: the oldest are about to time out.
 *
 * Bounds, for each server:
 * - `maxRequests` requests of nodes wait. If another arrives, the oldest begin early. Pacing never rejects a request: the seats do.
 * - `maxHandshakes` handshakes wait, each for at most `tlsHandshakeTimeoutMs`. If another arrives, the oldest connection of the
 *   most frequent size is closed, and its client retries.
 * - The lockstep holds the requests of one turn until that turn ends, on a single promise.
 */
import type { Server, Socket } from 'node:net';
import { type Clock, atTurnEnd, tlsHandshakeTimeoutMs } from '@flotilla/base';

const leastRequestsPerTurn = 8;
/** A long queue moves faster, so that Leases are renewed even if other work makes the turns slow. */
const requestSharePerTurn = 1 / 64;
/**
 * Node accepts one connection per turn, and the kernel's backlog is FIFO. So paced work pauses while connections arrive, but only
 * in every other period of this length: a flood must not stop it.
 */
const acceptPeriodMs = 100;

export interface PacingLimits {
  readonly maxRequests: number;
  readonly maxHandshakes: number;
}

/** Four for each of 5,000 nodes. */
const defaultLimits: PacingLimits = { maxRequests: 20_000, maxHandshakes: 20_000 };

interface Handshake {
  begin(): void;
  /** Closes the connection. */
  drop(): void;
}

/** Paces the work of one server. */
export class TurnPacer {
  readonly #clock: Clock;
  readonly #limits: PacingLimits;
  readonly #requests: (() => void)[] = [];
  /** A stack for each size of ClientHello, in the order of their turns. None is empty. */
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
   * Resolves at the end of the turn, for all of its requests at once. Each `await` then lets the others take the same step, so the
   * processor finds that step's code in its caches. A write runs through far more code than they hold.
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

  /** Takes over the `connection` listeners that the TLS server has now. */
  paceHandshakes(server: Server): void {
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
        this.#queueHandshake(size, handshake);
        socket.once('close', () => this.#withdrawHandshake(size, handshake));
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

  /** Does nothing if the handshake has begun. */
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
