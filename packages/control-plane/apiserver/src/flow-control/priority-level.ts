/**
 * Tracks the state of one priority level: its seats, how many of them other levels may borrow, and the requests that
 * are queued for a seat.
 */
import type { PriorityLevelConfiguration } from '@flotilla/api';
import { BurstPacer } from './pacing.ts';
import { type QueueLimits, WaitingLine } from './waiting-line.ts';

const nobodyWaits: QueueLimits = { queues: 1, handSize: 1, queueLengthLimit: 0 };

export class PriorityLevel {
  readonly name: string;
  /** The level's nominal number of seats, computed from its concurrency shares. */
  nominal = 0;
  /** The number of nominal seats that other levels cannot borrow. */
  guaranteed = 0;
  /** Maximum number of seats that the level can occupy, including borrowed seats. */
  most = 0;
  taken = 0;
  /** The memory that this level's requests hold: their bodies, and the responses that clients have not read yet. */
  heldBytes = 0;
  /** Each user's part of `heldBytes`. */
  readonly heldBy = new Map<string, number>();
  /** The number of seats that each user occupies. */
  readonly takenBy = new Map<string, number>();
  readonly bursts = new BurstPacer();
  readonly line = new WaitingLine(nobodyWaits);
  #configuration: PriorityLevelConfiguration;

  constructor(configuration: PriorityLevelConfiguration) {
    this.name = configuration.metadata.name;
    this.#configuration = configuration;
    this.configure(configuration);
  }

  /** Applies a new configuration. Requests that are running or queued are not affected. */
  configure(configuration: PriorityLevelConfiguration): void {
    this.#configuration = configuration;
    this.line.limits = configuration.spec.limited?.limitResponse?.queuing ?? nobodyWaits;
  }

  get uid(): string {
    return this.#configuration.metadata.uid ?? '';
  }

  get isExempt(): boolean {
    return this.#configuration.spec.type === 'Exempt';
  }

  get isIdle(): boolean {
    return this.taken === 0 && this.line.length === 0;
  }

  get shares(): number {
    const { limited, exempt } = this.#configuration.spec;
    return (limited ?? exempt)?.nominalConcurrencyShares ?? 0;
  }

  /**
   * Computes the level's seat limits from its share of the server's seats.
   * @param seats the total number of seats of the server.
   * @param shares the sum of the shares of all levels.
   */
  allocate({ seats, shares }: { readonly seats: number; readonly shares: number }): void {
    const { limited, exempt } = this.#configuration.spec;
    this.nominal = shares === 0 ? 0 : Math.ceil((seats * this.shares) / shares);
    const { lendablePercent = 0 } = limited ?? exempt ?? {};
    this.guaranteed = this.nominal - Math.round((this.nominal * lendablePercent) / 100);
    const borrowed = limited?.borrowingLimitPercent;
    this.most = borrowed === undefined ? Infinity : this.nominal + Math.round((this.nominal * borrowed) / 100);
  }

  change(user: string, seats: number): void {
    this.taken += seats;
    addTo(this.takenBy, user, seats);
  }

  hold(user: string, bytes: number): void {
    if (bytes === 0) return;
    this.heldBytes += bytes;
    addTo(this.heldBy, user, bytes);
  }
}

function addTo(sums: Map<string, number>, user: string, amount: number): void {
  const sum = (sums.get(user) ?? 0) + amount;
  if (sum === 0) sums.delete(user);
  else sums.set(user, sum);
}
