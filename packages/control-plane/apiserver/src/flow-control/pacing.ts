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
 */
import type { Server, Socket } from 'node:net';
import { type Clock, behindPromises, tlsHandshakeTimeoutMs } from '@flotilla/base';
import { type Share, nextStep, scheduleSlice, takeShare } from '../request/scheduler.ts';

const requestShare: Share = { least: 8, fraction: 1 / 64 };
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
export class ArrivalPacer {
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

  constructor(clock: Clock, limits: PacingLimits = defaultLimits) {
    this.#clock = clock;
    this.#limits = limits;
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
    scheduleSlice('paced', () => {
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
    for (const begin of takeShare(this.#requests, requestShare)) begin();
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

/** The number of requests that may start together without waiting. */
const freeRequests = 24;
/** The number of waiting requests that start in one step. */
const requestsPerStep = 8;

/**
 * Spreads a burst of requests over the steps of the scheduler. Seats limit how many requests run at a time, but hundreds
 * that get their seats together would all run before anybody else is heard. Each priority level has its own pacer, so a
 * burst in one level doesn't delay the single requests of another.
 */
export class BurstPacer {
  /** The number of requests that have started in the current run of microtasks. */
  #started = 0;
  /** The number of requests that are waiting, which later ones must not overtake. */
  #waiting = 0;
  #group: { size: number; readonly started: Promise<void> } | undefined;

  /** Returns undefined if a request may start at once, and otherwise a promise that resolves when it may. */
  pace(): Promise<void> | undefined {
    if (this.#waiting === 0 && this.#started < freeRequests) {
      if (this.#started++ === 0) behindPromises(() => (this.#started = 0));
      return undefined;
    }
    if (!this.#group || this.#group.size === requestsPerStep) this.#group = this.#openGroup();
    this.#group.size++;
    this.#waiting++;
    return this.#group.started;
  }

  #openGroup(): { size: number; readonly started: Promise<void> } {
    const group = {
      size: 0,
      started: nextStep().then(() => {
        this.#waiting -= group.size;
        if (this.#group === group) this.#group = undefined;
      }),
    };
    return group;
  }
}
