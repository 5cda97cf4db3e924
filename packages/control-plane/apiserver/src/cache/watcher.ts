/**
 * One watcher of a cache: the versions it starts with, then the events as they come, in batches of whatever is there. Its
 * queue is bounded; a watcher that lets it fill up is ended, and its client watches again from the last version it saw.
 */
import type { CacheEvent, Selects, WatchItem } from './cache-event.ts';
import { queueWake } from './wake-queue.ts';

/** A point up to which the watcher has been told everything. */
export interface Bookmark {
  readonly type: 'BOOKMARK';
  readonly revision: number;
  /** The first one after the initial events of a streaming list. */
  readonly initialEventsEnd: boolean;
}

export type WatchOutput = WatchItem | Bookmark;

/** The limits of a watcher's queue. */
export interface QueueLimits {
  /** The most events. */
  readonly capacity: number;
  /** The most bytes of objects; a single larger one still passes. */
  readonly maxBytes: number;
}

/** The most events in a batch, so that a message on the wire stays moderate in size. */
export const batchMax = 128;

export class Watcher implements AsyncIterableIterator<readonly WatchOutput[]> {
  readonly #selects: Selects;
  readonly #after: number;
  readonly #limits: QueueLimits;
  readonly #onEnd: (() => void)[] = [];
  /**
   * The initial versions, and later the queue as of the reader's last visit. Items before `#takenFrom` were already
   * delivered.
   */
  #taken: readonly WatchOutput[];
  #takenFrom = 0;
  #queue: WatchOutput[] = [];
  #queuedBytes = 0;
  #hasEnded = false;
  #isWaking = false;
  #wake: () => void = () => undefined;

  /** @param after events up to this revision are not for this watcher. */
  constructor(options: { selects: Selects; after: number; initial: readonly WatchOutput[]; limits: QueueLimits }) {
    this.#selects = options.selects;
    this.#after = options.after;
    this.#taken = options.initial;
    this.#limits = options.limits;
  }

  /** Calls back once, when the watcher takes no more events. */
  onEnd(callback: () => void): void {
    this.#onEnd.push(callback);
  }

  offer(event: CacheEvent): void {
    if (event.revision <= this.#after) return;
    const item = event.seenBy(this.#selects);
    if (item) this.#push(item);
  }

  /** Queues a bookmark: the watcher has got every event up to `revision`. */
  bookmark(revision: number): void {
    if (revision < this.#after) return;
    this.#push({ type: 'BOOKMARK', revision, initialEventsEnd: false });
  }

  /** Ends after what is queued. */
  end(): void {
    this.#hasEnded = true;
    for (const callback of this.#onEnd.splice(0)) callback();
    this.#wake();
  }

  #push(output: WatchOutput): void {
    if (this.#hasEnded) return;
    const { capacity, maxBytes } = this.#limits;
    if (this.#queue.length >= capacity || this.#queuedBytes >= maxBytes) return this.end();
    this.#queue.push(output);
    if (output.type !== 'BOOKMARK') this.#queuedBytes += output.version.bytes.length;
    this.#wakeSoon();
  }

  /** All events that come until the watcher's turn leave in one batch. */
  #wakeSoon(): void {
    if (this.#isWaking) return;
    this.#isWaking = true;
    queueWake(() => {
      this.#isWaking = false;
      this.#wake();
    });
  }

  /** Written by hand: each layer of generators costs several promises for each event and watcher. */
  async next(): Promise<IteratorResult<readonly WatchOutput[], undefined>> {
    while (this.#taken.length === 0) {
      if (this.#queue.length > 0) this.#takeQueue();
      else if (this.#hasEnded) return { done: true, value: undefined };
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return { done: false, value: this.#nextBatch() };
  }

  /** The reader leaves. */
  return(): Promise<IteratorResult<never, undefined>> {
    this.end();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #takeQueue(): void {
    this.#taken = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
  }

  #nextBatch(): readonly WatchOutput[] {
    const batch = this.#taken.slice(this.#takenFrom, this.#takenFrom + batchMax);
    this.#takenFrom += batch.length;
    if (this.#takenFrom === this.#taken.length) {
      // A long-running watch must not keep its initial versions in memory.
      this.#taken = [];
      this.#takenFrom = 0;
    }
    return batch;
  }
}
