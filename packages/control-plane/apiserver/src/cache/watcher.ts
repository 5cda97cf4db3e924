/**
 * A single watch on a watch cache. It delivers the initial objects and then the later events, batching the events that
 * are queued. The queue is bounded: if it fills up, the watcher is ended, and its client must watch again from the last
 * resourceVersion that it received.
 */
import type { CacheEvent, Selects, WatchItem } from './cache-event.ts';
import { queueWake } from './wake-queue.ts';

/** A watch event which states that the watcher has received all events up to a revision. */
export interface Bookmark {
  readonly type: 'BOOKMARK';
  readonly revision: number;
  /** True for the bookmark that marks the end of the initial events of a streaming list. */
  readonly initialEventsEnd: boolean;
}

export type WatchOutput = WatchItem | Bookmark;

/** The limits of a watcher's queue. */
export interface QueueLimits {
  /** Maximum number of queued events. */
  readonly capacity: number;
  /** Maximum total size of the queued objects. A single object that exceeds this limit is still delivered. */
  readonly maxBytes: number;
}

/** Maximum number of events in one batch, which keeps each network message moderate in size. */
export const batchMax = 128;

export class Watcher implements AsyncIterableIterator<readonly WatchOutput[]> {
  readonly #selects: Selects;
  readonly #after: number;
  readonly #limits: QueueLimits;
  readonly #onEnd: (() => void)[] = [];
  /**
   * The items that are being delivered to the reader: first the initial objects, and later the contents taken from
   * `#queue`. Items before `#takenFrom` have already been delivered.
   */
  #taken: readonly WatchOutput[];
  #takenFrom = 0;
  #queue: WatchOutput[] = [];
  #queuedBytes = 0;
  #hasEnded = false;
  #isWaking = false;
  #wake: () => void = () => undefined;

  /**
   * Creates a watcher.
   * @param after events up to and including this revision are ignored.
   */
  constructor(options: { selects: Selects; after: number; initial: readonly WatchOutput[]; limits: QueueLimits }) {
    this.#selects = options.selects;
    this.#after = options.after;
    this.#taken = options.initial;
    this.#limits = options.limits;
  }

  /** Registers a callback that is called once, when the watcher stops accepting events. */
  onEnd(callback: () => void): void {
    this.#onEnd.push(callback);
  }

  offer(event: CacheEvent): void {
    if (event.revision <= this.#after) return;
    const item = event.seenBy(this.#selects);
    if (item) this.#push(item);
  }

  /** Queues a bookmark, which states that the watcher has received every event up to `revision`. */
  bookmark(revision: number): void {
    if (revision < this.#after) return;
    this.#push({ type: 'BOOKMARK', revision, initialEventsEnd: false });
  }

  /** Stops accepting events. The reader still receives the events that are already queued. */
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

  /**
   * Schedules the reader to be woken through the shared wake queue. All events that arrive until then are delivered
   * together.
   */
  #wakeSoon(): void {
    if (this.#isWaking) return;
    this.#isWaking = true;
    queueWake(() => {
      this.#isWaking = false;
      this.#wake();
    });
  }

  /**
   * Returns the next batch of events. This is not a generator, because each layer of async generators allocates several
   * promises for each event and watcher.
   */
  async next(): Promise<IteratorResult<readonly WatchOutput[], undefined>> {
    while (this.#taken.length === 0) {
      if (this.#queue.length > 0) this.#takeQueue();
      else if (this.#hasEnded) return { done: true, value: undefined };
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return { done: false, value: this.#nextBatch() };
  }

  /** Ends the watcher when the reader stops iterating. */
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
      // Release the delivered items, so that a long-running watch does not keep its initial objects in memory.
      this.#taken = [];
      this.#takenFrom = 0;
    }
    return batch;
  }
}
