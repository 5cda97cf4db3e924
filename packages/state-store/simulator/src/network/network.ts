/**
 * The simulated network between machines (members and clients). It models message latency, partitioned links, and how
 * one end of a connection learns that the other end has died.
 *
 * Each run picks one of two modes, and Raft must tolerate both:
 * - `streams`: as with TCP, messages on a connection arrive once and in order. They wait while the link is cut, and the
 *   connection breaks if that lasts too long.
 * - `parcels`: each message may be lost, duplicated or reordered.
 */
import type { Chance } from '../environment/chance.ts';
import type { Marks } from '../environment/marks.ts';
import type { Process } from '../environment/process.ts';
import type { Scheduler } from '../environment/scheduler.ts';

export interface NetworkPlan {
  readonly manner: 'streams' | 'parcels';
  /** The typical one-way latency of a message, in milliseconds. */
  readonly latencyMs: number;
  readonly lossShare: number;
  readonly doubleShare: number;
}

/** A connection breaks if its link is cut for longer than this many milliseconds. */
const timeoutMs = 3000;
const resendMs = 50;

export class Network {
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  readonly #marks: Marks;
  readonly plan: NetworkPlan;
  /** The links that drop all traffic, as `from to` pairs of host names. */
  readonly #cut = new Set<string>();
  /** The factor by which each slow link's latency is multiplied, keyed by `from to` host names. */
  readonly #slow = new Map<string, number>();
  /**
   * The links on which a firewall rejects traffic, as `from to` pairs. Existing connections are reset, and new ones are
   * refused.
   */
  readonly #rejected = new Set<string>();
  readonly #connections = new Set<Connection>();
  /** Random message loss and duplication happen only while this flag is true. */
  isUnreliable = true;

  constructor(options: {
    readonly scheduler: Scheduler;
    readonly chance: Chance;
    readonly marks: Marks;
    readonly plan: NetworkPlan;
  }) {
    this.#scheduler = options.scheduler;
    this.#chance = options.chance;
    this.#marks = options.marks;
    this.plan = options.plan;
  }

  cut(from: string, to: string): void {
    this.#cut.add(`${from} ${to}`);
  }

  slow(from: string, to: string, times: number): void {
    this.#slow.set(`${from} ${to}`, times);
  }

  /**
   * Simulates a rejecting firewall between two hosts. Connections are reset and refused, so each side concludes that
   * the other's process has died.
   */
  reject(a: string, b: string): void {
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      this.cut(from, to);
      this.#rejected.add(`${from} ${to}`);
    }
    for (const connection of this.#connections) if (connection.isBetween(a, b)) connection.break();
  }

  heal(): void {
    this.#cut.clear();
    this.#slow.clear();
    this.#rejected.clear();
  }

  isRejected(from: string, to: string): boolean {
    return this.#rejected.has(`${from} ${to}`);
  }

  opened(connection: Connection): void {
    this.#connections.add(connection);
    connection.onBroken(() => this.#connections.delete(connection));
  }

  isCut(from: string, to: string): boolean {
    return this.#cut.has(`${from} ${to}`);
  }

  latencyMs(from: string, to: string): number {
    return this.plan.latencyMs * this.#chance.between(0.5, 2) * (this.#slow.get(`${from} ${to}`) ?? 1);
  }

  /** Sends one small message without retries: it arrives once, or not at all. */
  throwAt(from: string, to: string, arrive: () => void): void {
    if (this.isCut(from, to)) return;
    this.#scheduler.after(this.latencyMs(from, to), () => {
      if (!this.isCut(from, to)) arrive();
    });
  }

  /** Creates a lane, which carries one direction of a connection. */
  openLane(from: string, to: string): Lane {
    return new Lane({ network: this, scheduler: this.#scheduler, chance: this.#chance, marks: this.#marks, from, to });
  }
}

export type SendManner = 'any' | 'reliably';

interface LaneOptions {
  readonly network: Network;
  readonly scheduler: Scheduler;
  readonly chance: Chance;
  readonly marks: Marks;
  readonly from: string;
  readonly to: string;
}

/** One direction of a simulated connection. It carries messages from one host to the other. */
export class Lane {
  readonly #options: LaneOptions;
  #lastArrivalMs = 0;

  constructor(options: LaneOptions) {
    this.#options = options;
  }

  /**
   * Sends one message, and calls `deliver` when it arrives.
   * @param how `reliably` delivers the message exactly once and in order, even if the network is set to lose, duplicate
   *   and reorder messages.
   * @param broken called if the connection breaks because the link stays cut for too long.
   */
  send(options: { readonly how: SendManner; readonly deliver: () => void; readonly broken: () => void }): void {
    const { network, chance, marks } = this.#options;
    const { how, deliver, broken } = options;
    if (how === 'reliably' || network.plan.manner === 'streams') return this.#sendInOrder(deliver, broken, 0);
    const { lossShare, doubleShare } = network.plan;
    if (network.isUnreliable && chance.happens(lossShare)) return marks.hit('message lost');
    this.#throw(deliver);
    if (!network.isUnreliable || !chance.happens(doubleShare)) return;
    marks.hit('message doubled');
    this.#throw(deliver);
  }

  #throw(deliver: () => void): void {
    const { network, scheduler, marks, from, to } = this.#options;
    const arrivalMs = scheduler.nowMs + network.latencyMs(from, to);
    if (arrivalMs < this.#lastArrivalMs) marks.hit('message overtaken');
    this.#lastArrivalMs = Math.max(this.#lastArrivalMs, arrivalMs);
    network.throwAt(from, to, deliver);
  }

  #sendInOrder(deliver: () => void, broken: () => void, waitedMs: number): void {
    const { network, scheduler, from, to } = this.#options;
    if (network.isCut(from, to)) {
      if (waitedMs >= timeoutMs) return broken();
      scheduler.after(resendMs, () => this.#sendInOrder(deliver, broken, waitedMs + resendMs));
      return;
    }
    this.#lastArrivalMs = Math.max(this.#lastArrivalMs + 0.001, scheduler.nowMs + network.latencyMs(from, to));
    scheduler.after(this.#lastArrivalMs - scheduler.nowMs, deliver);
  }
}

/**
 * A simulated connection between two processes. Each end receives what the other sends, until either process dies or
 * the connection breaks.
 */
export class Connection {
  readonly #network: Network;
  readonly #ends: readonly [Process, Process];
  readonly #hosts: readonly [string, string];
  readonly #lanes: readonly [Lane, Lane];
  readonly #onBroken: (() => void)[] = [];
  #isOpen = true;

  constructor(network: Network, ends: readonly [Process, Process], hosts: readonly [string, string]) {
    this.#network = network;
    this.#ends = ends;
    this.#hosts = hosts;
    this.#lanes = [network.openLane(hosts[0], hosts[1]), network.openLane(hosts[1], hosts[0])];
    for (const i of [0, 1] as const) ends[i].onDeath(() => this.#reset(i));
    network.opened(this);
  }

  isBetween(a: string, b: string): boolean {
    return this.#hosts.includes(a) && this.#hosts.includes(b);
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Sends a message from the end with index `from`. `deliver` runs in the process at the other end. */
  send(from: 0 | 1, deliver: () => void, how: SendManner = 'any'): void {
    if (!this.#isOpen) return;
    const receiver = this.#ends[1 - from] as Process;
    this.#lanes[from].send({
      how,
      deliver: () => {
        if (!this.#isOpen) return;
        if (receiver.isAlive) receiver.take(() => this.#isOpen && deliver());
        else this.#reset(from === 0 ? 1 : 0);
      },
      broken: () => this.break(),
    });
  }

  onBroken(callback: () => void): void {
    this.#onBroken.push(callback);
  }

  break(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    for (const callback of this.#onBroken) callback();
  }

  /**
   * Breaks the connection after the process at end `dead` has died. Its operating system sends a reset, provided that
   * the machine has power and the link is up.
   */
  #reset(dead: 0 | 1): void {
    if (this.#ends[dead].diedWithoutAWord) {
      // A machine without power sends no reset, so the surviving end notices only after a timeout.
      this.#ends[1 - dead]?.after(timeoutMs, () => this.break());
      return;
    }
    this.#network.throwAt(this.#hosts[dead], this.#hosts[1 - dead] as string, () => this.break());
  }
}
