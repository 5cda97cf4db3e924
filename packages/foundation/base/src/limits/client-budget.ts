/**
 * Bounds the memory that all clients of a server hold together: unread responses, queued events and incomplete
 * requests. Whatever holds such memory has an account, and the budget tells producers when to wait.
 *
 * Only a client can free what it holds, so the budget evicts the accounts that make no progress, oldest first. From half
 * of the bound on, it evicts those that lose nothing by it, and at the bound also the others. Progress is judged by
 * sweeps and not by the clock, so that a stall of the server itself makes no client look slow.
 */
import type { Clock } from '../time/clock.ts';

const sweepMs = 250;
/** The number of sweeps without progress after which an account may be evicted. */
const stalledSweeps = { lossless: 2, lossy: 8 } as const;
/** The number of bytes that a client must transfer to show progress. */
const progressBytes = 16 * 1024;
/** The size from which a buffer is counted only once, however many accounts hold it. */
const sharedBytes = 1024;

export interface Holder {
  /** True if the client loses nothing by an eviction. */
  readonly isLossless?: boolean;
  /** Returns a number that changes by the bytes that the client transfers. */
  transferredBytes(): number;
  /** Frees everything that the account holds. */
  evict(): void;
}

interface Stall {
  sweeps: number;
  transferredBytes: number;
}

export class Account {
  readonly holder: Holder;
  readonly #budget: ClientBudget;
  #bufferCount = 0;
  #otherBytes = 0;

  constructor(budget: ClientBudget, holder: Holder) {
    this.#budget = budget;
    this.holder = holder;
  }

  get isEmpty(): boolean {
    return this.#bufferCount === 0 && this.#otherBytes === 0;
  }

  /** Counts a buffer, which other accounts may hold too, until it is removed. */
  add(buffer: Uint8Array): void {
    this.#bufferCount++;
    this.#budget.change(this, this.#budget.share(buffer, 1));
  }

  remove(buffer: Uint8Array): void {
    this.#bufferCount--;
    this.#budget.change(this, this.#budget.share(buffer, -1));
  }

  /** Sets how many bytes the account holds besides its buffers. */
  set(bytes: number): void {
    const change = bytes - this.#otherBytes;
    this.#otherBytes = bytes;
    if (change !== 0) this.#budget.change(this, change);
  }
}

export class ClientBudget {
  readonly maxBytes: number;
  readonly #clock: Clock;
  /** The accounts that hold something, in the order of their last progress. */
  readonly #stalls = new Map<Account, Stall>();
  readonly #references = new Map<Uint8Array, number>();
  #heldBytes = 0;
  #isSweepDue = false;
  #space: { readonly promise: Promise<void>; resolve(): void } | undefined;

  constructor({ maxBytes, clock }: { readonly maxBytes: number; readonly clock: Clock }) {
    this.maxBytes = maxBytes;
    this.#clock = clock;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** True from half of the bound on. Clients then get no buffers beyond what they need to make progress. */
  get isTight(): boolean {
    return 2 * this.#heldBytes >= this.maxBytes;
  }

  /** True at the bound. Only small responses may then be produced. */
  get isFull(): boolean {
    return this.#heldBytes >= this.maxBytes;
  }

  open(holder: Holder): Account {
    return new Account(this, holder);
  }

  /** Resolves when the budget is not full. */
  space(): Promise<void> {
    if (!this.isFull) return Promise.resolve();
    if (!this.#space) {
      let resolve = (): void => undefined;
      const promise = new Promise<void>((settle) => (resolve = settle));
      this.#space = { promise, resolve };
    }
    return this.#space.promise;
  }

  /** For `Account`: counts a reference to a buffer, and returns by how much the held bytes change. */
  share(buffer: Uint8Array, change: 1 | -1): number {
    if (buffer.length < sharedBytes) return change * buffer.length;
    const before = this.#references.get(buffer) ?? 0;
    if (before + change === 0) this.#references.delete(buffer);
    else this.#references.set(buffer, before + change);
    return before === 0 || before + change === 0 ? change * buffer.length : 0;
  }

  /** For `Account`: records a change of what it holds. */
  change(account: Account, bytes: number): void {
    this.#heldBytes += bytes;
    if (account.isEmpty) this.#stalls.delete(account);
    else if (!this.#stalls.has(account)) this.#stalls.set(account, { sweeps: 0, transferredBytes: NaN });
    if (!this.#isSweepDue) this.#scheduleSweep();
    if (!this.#space || this.isFull) return;
    this.#space.resolve();
    this.#space = undefined;
  }

  #sweep(): void {
    const stalled: [Account, Stall][] = [];
    for (const [account, stall] of this.#stalls) {
      const transferredBytes = account.holder.transferredBytes();
      if (Math.abs(transferredBytes - stall.transferredBytes) < progressBytes) {
        if (++stall.sweeps >= stalledSweeps.lossless) stalled.push([account, stall]);
      } else {
        stall.sweeps = 0;
        stall.transferredBytes = transferredBytes;
      }
    }
    stalled.sort(([, a], [, b]) => b.sweeps - a.sweeps);
    for (const [{ holder }] of stalled) if (this.isTight && holder.isLossless === true) holder.evict();
    // Evicting down to three quarters lets many waiting clients go on, and not only the next one.
    const goalBytes = this.isFull ? (this.maxBytes * 3) / 4 : Infinity;
    for (const [account, { sweeps }] of stalled) {
      if (this.#heldBytes > goalBytes && sweeps >= stalledSweeps.lossy && !account.isEmpty) account.holder.evict();
    }
    this.#scheduleSweep();
  }

  #scheduleSweep(): void {
    this.#isSweepDue = this.isTight;
    if (this.#isSweepDue) this.#clock.after(sweepMs, () => this.#sweep(), { unref: true });
  }
}
