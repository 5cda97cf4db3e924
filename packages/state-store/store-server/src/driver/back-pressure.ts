/**
 * Slows down the entries that enter the Raft log while the member has a backlog, that is, too many entries that it
 * cannot free yet. Entries come from the member's own clients, from followers that forward proposals, and from the
 * leader. They never stop entirely, because leases must still expire and an operator must still be able to free space.
 *
 * Messages are only delayed or dropped, as a network may do, so Raft's safety does not depend on this file. Heartbeats,
 * votes and responses are never held.
 */
import type { Clock, Logger, Timer } from '@flotilla/base';
import type { AppendMessage, Message, ProposeMessage } from '@flotilla/raft';
import { entryMemoryBytes } from './compaction.ts';

const slowBytesPerSecond = 2 * 1024 * 1024;
/** During a backlog, a pass admits this much from peers and as much from clients, so that neither starves the other. */
const portionBytes = 64 * 1024;
/** Messages are dropped while this much is held. */
const maxHeldBytes = 64 * 1024 * 1024;
const recheckMs = 10;
const warningIntervalMs = 60_000;

export interface BackPressureOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the cause of the member's backlog, or undefined if it has none. */
  readonly backlog: () => string | undefined;
  /** An append is dropped after this time, because it would make a dead leader seem alive. */
  readonly electionTimeoutMs: number;
  /** A forwarded proposal is dropped after this time, because its call has failed. */
  readonly requestTimeoutMs: number;
  /** Schedules an iteration of the Raft driver's loop. */
  readonly schedule: () => void;
}

interface Held {
  readonly message: Message;
  readonly bytes: number;
  readonly expiresMs: number;
}

export class BackPressure {
  readonly #options: BackPressureOptions;
  readonly #held: Held[] = [];
  #heldBytes = 0;
  #allowanceBytes = Infinity;
  #nextPortionMs = -Infinity;
  #warnedMs = -Infinity;
  #timer: Timer | undefined;

  constructor(options: BackPressureOptions) {
    this.#options = options;
  }

  /** The bytes that the member's own clients may propose in this pass. The last proposal may exceed them. */
  get allowanceBytes(): number {
    return this.#allowanceBytes;
  }

  /** Begins a pass. Takes the messages that have arrived, and returns those that Raft gets now. */
  admit(arrived: readonly Message[]): readonly Message[] {
    this.#allowanceBytes = this.#decideAllowance();
    if (this.#allowanceBytes === Infinity && this.#held.length === 0) return arrived;
    const others: Message[] = [];
    for (const message of arrived) {
      if (message.type === 'append' || message.type === 'propose') this.#hold(message);
      else others.push(message);
    }
    return [...this.#release(), ...others];
  }

  /** Records bytes that were admitted in this pass. During a backlog, they postpone the next portion. */
  spend(bytes: number): void {
    if (this.#allowanceBytes === Infinity || bytes === 0) return;
    const fromMs = Math.max(this.#nextPortionMs, this.#options.clock.monotonicMs());
    this.#nextPortionMs = fromMs + (1000 * bytes) / slowBytesPerSecond;
    this.#recheckSoon();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #decideAllowance(): number {
    const { backlog, clock, logger } = this.#options;
    const reason = backlog();
    if (reason === undefined) return Infinity;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#warnedMs >= warningIntervalMs) {
      this.#warnedMs = nowMs;
      logger.warn('slowing down writes to limit memory', { reason });
    }
    if (nowMs >= this.#nextPortionMs) return portionBytes;
    this.#recheckSoon();
    return 0;
  }

  #hold(message: AppendMessage | ProposeMessage): void {
    if (this.#heldBytes >= maxHeldBytes) return;
    const { clock, electionTimeoutMs, requestTimeoutMs } = this.#options;
    const isAppend = message.type === 'append';
    const payloads = isAppend ? message.entries.map(({ data }) => data) : message.data;
    const bytes = payloads.reduce((sum, data) => sum + entryMemoryBytes(data), 0);
    const expiresMs = clock.monotonicMs() + (isAppend ? electionTimeoutMs : requestTimeoutMs);
    this.#held.push({ message, bytes, expiresMs });
    this.#heldBytes += bytes;
  }

  #release(): readonly Message[] {
    const nowMs = this.#options.clock.monotonicMs();
    const released: Message[] = [];
    let bytes = 0;
    while (bytes < this.#allowanceBytes) {
      const held = this.#held.shift();
      if (!held) break;
      this.#heldBytes -= held.bytes;
      if (nowMs >= held.expiresMs) continue;
      released.push(held.message);
      bytes += held.bytes;
    }
    this.spend(bytes);
    return released;
  }

  #recheckSoon(): void {
    const { clock, schedule } = this.#options;
    const recheck = (): void => {
      this.#timer = undefined;
      schedule();
    };
    this.#timer ??= clock.after(recheckMs, recheck, { unref: true });
  }
}
