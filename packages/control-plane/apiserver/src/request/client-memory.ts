/**
 * The one budget for the memory that all clients of an API server hold. At its end, the slowest client pays:
 *
 * | memory                                        | at the bound                                                 |
 * | --------------------------------------------- | ------------------------------------------------------------ |
 * | encodings that are kept for the next reader   | they are dropped first                                       |
 * | request bodies, and responses built in full   | further large ones are refused with 429                      |
 * | events that are queued for a watcher          | the oldest queues are dropped, and refilled from the history |
 * | the piece of a stream that is being sent      | streams wait, and those that have stalled are disconnected   |
 *
 * A fifth of the budget is kept for queues and pieces, so that unread responses can't stop the watches.
 */
import type { Clock, Timer } from '@flotilla/base';
import { nextStep } from './scheduler.ts';

/** Amounts up to this size are not counted. They are less than the TLS connection itself costs. */
export const smallBytes = 32 * 1024;
/** At the bound, a client that has not read its piece within this time is disconnected. */
export const stalledMs = 2_000;
/** The amount of earlier pieces that an HTTP/2 stream buffers before it stops taking more. */
export const streamBufferBytes = 256 * 1024;
const defaultMaxBytes = 320 * 1024 * 1024;
const streamsShare = 1 / 5;
const plentifulShare = 1 / 16;
const leastMaxBytes = 32 * 1024 * 1024;
/** The memory that a process's clients may hold, and its heap's room to grow. */
export const processExtraBytes = 768 * 1024 ** 2;

/** Returns the budget of a process that may use this much memory. It shrinks if the usual one would not fit. */
export function clientMemoryFor(limitBytes: number): number {
  return Math.max(leastMaxBytes, Math.floor(defaultMaxBytes * Math.min(1, limitBytes / processExtraBytes)));
}

/** An amount of memory that its owner can be made to give up. */
export interface Holding {
  /** Replaces the amount. The owner must set it to 0 in the end. */
  set(bytes: number): void;
}

interface Holder {
  bytes: number;
  sinceMs: number;
  readonly giveUp: () => void;
}

interface Pool {
  bytes: number;
  /** The holders of more than `smallBytes`, starting with the one that has held that much for the longest time. */
  readonly holders: Set<Holder>;
}

export class ClientMemory {
  readonly maxBytes: number;
  readonly #clock: Clock;
  #messageBytes = 0;
  readonly #spares: Pool = { bytes: 0, holders: new Set() };
  readonly #queues: Pool = { bytes: 0, holders: new Set() };
  readonly #pieces: Pool = { bytes: 0, holders: new Set() };
  readonly #waiting: (() => void)[] = [];
  /** Runs while the pieces fill the budget. */
  #timer: Timer | undefined;

  constructor(clock: Clock, maxBytes = defaultMaxBytes) {
    this.#clock = clock;
    this.maxBytes = maxBytes;
  }

  get heldBytes(): number {
    return this.#messageBytes + this.#spares.bytes + this.#queues.bytes + this.#pieces.bytes;
  }

  /** True while the pieces take so little of their budget that a stream may send several at once. */
  get isPlentiful(): boolean {
    return this.#pieces.bytes < this.#streamsMaxBytes * plentifulShare;
  }

  fitsMessage(bytes: number): boolean {
    return this.#messageBytes + bytes <= this.maxBytes * (1 - streamsShare);
  }

  /** Counts a request body or a response. A negative size releases one. */
  addMessage(bytes: number): void {
    this.#messageBytes += bytes;
    this.#enforce();
  }

  /** @param drop frees memory that only saves work, whose amount is then 0 */
  openSpare(drop: () => void): Holding {
    return this.#open(this.#spares, drop);
  }

  /** @param drop empties the queue, whose amount is then 0 */
  openQueue(drop: () => void): Holding {
    return this.#open(this.#queues, drop);
  }

  /** Set the amount when a piece is handed to the connection, and to 0 when the connection can take another. */
  openPiece(disconnect: () => void): Holding {
    return this.#open(this.#pieces, disconnect);
  }

  /** Resolves when a stream may produce its next piece: in a slice, and with room in the budget. */
  async nextPiece(): Promise<void> {
    for (await nextStep(); this.#isFull; await nextStep()) await new Promise<void>((wake) => this.#waiting.push(wake));
  }

  get #streamsMaxBytes(): number {
    return Math.max(this.maxBytes * streamsShare, this.maxBytes - this.#messageBytes);
  }

  get #isFull(): boolean {
    return this.#pieces.bytes >= this.#streamsMaxBytes;
  }

  #open(pool: Pool, giveUp: () => void): Holding {
    const holder = { bytes: 0, sinceMs: 0, giveUp };
    return {
      set: (asked) => {
        const bytes = asked > smallBytes ? asked : 0;
        if (bytes === holder.bytes) return;
        if (holder.bytes === 0) holder.sinceMs = this.#clock.monotonicMs();
        resize(pool, holder, bytes);
        this.#enforce();
      },
    };
  }

  #enforce(): void {
    const isOver = (): boolean => this.#spares.bytes + this.#queues.bytes + this.#pieces.bytes > this.#streamsMaxBytes;
    if (isOver()) evict(this.#spares, isOver);
    if (isOver()) evict(this.#queues, isOver);
    if (this.#isFull) {
      this.#timer ??= this.#clock.every(stalledMs / 4, () => this.#disconnectStalled());
    } else if (this.#timer) {
      this.#timer.cancel();
      this.#timer = undefined;
      for (const wake of this.#waiting.splice(0)) wake();
    }
  }

  #disconnectStalled(): void {
    const nowMs = this.#clock.monotonicMs();
    evict(this.#pieces, ({ sinceMs }) => nowMs - sinceMs >= stalledMs);
    this.#enforce();
  }
}

function resize(pool: Pool, holder: Holder, bytes: number): void {
  pool.bytes += bytes - holder.bytes;
  holder.bytes = bytes;
  if (bytes === 0) pool.holders.delete(holder);
  else pool.holders.add(holder);
}

/** Makes the oldest holders give up their memory, for as long as `isDue` says so. */
function evict(pool: Pool, isDue: (holder: Holder) => boolean): void {
  for (const holder of pool.holders) {
    if (!isDue(holder)) return;
    resize(pool, holder, 0);
    holder.giveUp();
  }
}
