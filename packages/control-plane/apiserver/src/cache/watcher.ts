/**
 * A single watch on a watch cache. It delivers a backlog, which is the initial objects or past events, and then the
 * events that were queued meanwhile. Large amounts leave in batches of one step each, at the reader's pace.
 *
 * The queue has two bounds. If it exceeds its own limits, the watcher is ended, and its client must watch again from the
 * last resourceVersion that it received. If the server runs out of memory for its clients, the queue is dropped, and the
 * watcher later takes the same events from the cache's history.
 */
import type { Clock } from '@flotilla/base';
import { type ClientMemory, type Holding, smallBytes, stalledMs, streamBufferBytes } from '../request/client-memory.ts';
import { queueWake, stepBytes, stepObjects } from '../request/scheduler.ts';
import type { CacheEvent, Selects, WatchItem } from './cache-event.ts';
import { sizeOfVersion } from './packed-version.ts';

/** A watch event which states that the watcher has received all events up to a revision. */
export interface Bookmark {
  readonly type: 'BOOKMARK';
  readonly revision: number;
  /** True for the bookmark that marks the end of the initial events of a streaming list. */
  readonly initialEventsEnd: boolean;
}

export type WatchOutput = WatchItem | Bookmark;

/** Computes outputs as they are needed. It yields undefined for each object or event that the watcher doesn't select. */
export type Backlog = Iterator<WatchOutput | undefined, void>;

/** The limits of a watcher's queue. */
export interface QueueLimits {
  /** Maximum number of queued events. */
  readonly capacity: number;
  /** Maximum total size of the queued objects. A single object that exceeds this limit is still delivered. */
  readonly maxBytes: number;
}

export const defaultQueueLimits: QueueLimits = { capacity: 8_192, maxBytes: 32 * 1024 * 1024 };

/** The past of a watch cache. */
export interface History {
  readonly revision: number;
  /** Returns the events after a revision, or undefined if some of them are no longer kept. */
  eventsAfter(revision: number): readonly CacheEvent[] | undefined;
}

export interface WatcherOptions {
  readonly selects: Selects;
  /** Events up to and including this revision are ignored. */
  readonly after: number;
  readonly backlog: Backlog | undefined;
  readonly limits: QueueLimits;
  readonly history: History;
  readonly memory: ClientMemory;
  readonly clock: Clock;
  /** Breaks off the stream to the client. */
  readonly disconnect: (() => void) | undefined;
}

/** Maximum number of events in one batch, which keeps each network message moderate in size. */
const batchMax = 128;

const sizeOf = (output: WatchOutput): number => (output.type === 'BOOKMARK' ? 0 : sizeOfVersion(output.version));

/** Returns true if a batch has reached a limit, in which case more events are probably waiting. */
export function isFullBatch(outputs: readonly WatchOutput[]): boolean {
  return outputs.length >= batchMax || outputs.reduce((sum, output) => sum + sizeOf(output), 0) >= stepBytes;
}

export function* replay(events: readonly CacheEvent[], selects: Selects): Backlog {
  for (const event of events) yield event.seenBy(selects);
}

export class Watcher implements AsyncIterableIterator<readonly WatchOutput[]> {
  readonly #options: WatcherOptions;
  readonly #onEnd: (() => void)[] = [];
  #onClose: (() => void) | undefined;
  #backlog: Backlog | undefined;
  #queue: WatchOutput[] = [];
  #queuedBytes = 0;
  readonly #queueHolding: Holding;
  /** The revision of the last event that left the queue. */
  #sentRevision = 0;
  /** Set from when the queue is dropped until the reader needs the events after this revision. Nothing is queued meanwhile. */
  #behind: { readonly after: number; isBookmarkDue: boolean } | undefined;
  /** The size of the last batch. The reader has it from `#takenMs` until it asks for the next one. */
  #batchBytes = 0;
  #takenMs: number | undefined;
  readonly #batchHolding: Holding;
  #hasEnded = false;
  #isWaking = false;
  #wake: () => void = () => undefined;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.#backlog = options.backlog;
    this.#queueHolding = options.memory.openQueue(() => this.#fallBehind());
    this.#batchHolding = options.memory.openPiece(() => options.disconnect?.());
  }

  /** Registers a callback that is called once, when the watcher stops accepting events. */
  onEnd(callback: () => void): void {
    this.#onEnd.push(callback);
  }

  /** Sets the callback for when the reader has finished, or the watcher is closed. */
  onClose(callback: () => void): void {
    this.#onClose = callback;
  }

  offer(event: CacheEvent): void {
    if (event.revision <= this.#options.after) return;
    const item = event.seenBy(this.#options.selects);
    if (item) this.#push(item);
  }

  /** Queues a bookmark, which states that the watcher has received every event up to `revision`. */
  bookmark(revision: number): void {
    if (revision < this.#options.after) return;
    this.#push({ type: 'BOOKMARK', revision, initialEventsEnd: false });
  }

  /** Stops accepting events. The reader still receives the backlog, and the events that are queued. */
  end(): void {
    this.#hasEnded = true;
    for (const callback of this.#onEnd.splice(0)) callback();
    this.#wake();
  }

  /** Ends the watcher and releases everything, because nobody will read it any more. */
  close(): void {
    this.#backlog = undefined;
    this.#keepQueued(0);
    this.#batchHolding.set(0);
    this.#onClose?.();
    this.end();
  }

  #push(output: WatchOutput): void {
    if (this.#hasEnded) return;
    const { limits, clock } = this.#options;
    if (this.#takenMs !== undefined && clock.monotonicMs() - this.#takenMs >= stalledMs)
      this.#batchHolding.set(this.#batchBytes + streamBufferBytes);
    if (this.#behind) {
      this.#behind.isBookmarkDue ||= output.type === 'BOOKMARK';
      return;
    }
    if (this.#queue.length >= limits.capacity || this.#queuedBytes >= limits.maxBytes) return this.end();
    this.#queue.push(output);
    this.#queuedBytes += sizeOf(output);
    this.#queueHolding.set(this.#queuedBytes);
    this.#wakeSoon();
  }

  /** Drops the queue, except for the rest of a revision whose first events have been sent. */
  #fallBehind(): void {
    const kept = this.#queue.findIndex((one) => one.type !== 'BOOKMARK' && one.version.revision > this.#sentRevision);
    const first = this.#queue[kept];
    if (!first || first.type === 'BOOKMARK') return;
    const isBookmarkDue = this.#queue.findLastIndex(({ type }) => type === 'BOOKMARK') > kept;
    this.#behind = { after: first.version.revision - 1, isBookmarkDue };
    this.#keepQueued(kept);
  }

  #keepQueued(count: number): void {
    this.#queue = this.#queue.slice(0, count);
    this.#queuedBytes = this.#queue.reduce((sum, output) => sum + sizeOf(output), 0);
    this.#queueHolding.set(0);
  }

  #catchUp({ after, isBookmarkDue }: { readonly after: number; readonly isBookmarkDue: boolean }): void {
    const { history, selects } = this.#options;
    const events = history.eventsAfter(after);
    if (!events) return this.end();
    this.#behind = undefined;
    this.#backlog = replay(events, selects);
    if (isBookmarkDue) this.bookmark(history.revision);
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
    this.#takenMs = undefined;
    this.#batchBytes = 0;
    this.#batchHolding.set(0);
    const batch: WatchOutput[] = [];
    while (batch.length === 0 || (this.#backlog && this.#hasRoomIn(batch))) {
      if (this.#backlog || this.#queuedBytes > smallBytes) await this.#options.memory.nextPiece();
      if (this.#backlog) this.#takeBacklog(this.#backlog, batch);
      else if (this.#queue.length > 0) this.#takeQueued(batch);
      else if (this.#hasEnded) return this.return();
      else if (this.#behind) this.#catchUp(this.#behind);
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    this.#takenMs = this.#options.clock.monotonicMs();
    this.#batchHolding.set(this.#batchBytes);
    return { done: false, value: batch };
  }

  /** Closes the watcher when the reader stops iterating. */
  return(): Promise<IteratorResult<never, undefined>> {
    this.close();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #hasRoomIn(batch: readonly WatchOutput[]): boolean {
    return batch.length < batchMax && this.#batchBytes < stepBytes;
  }

  #takeBacklog(backlog: Backlog, batch: WatchOutput[]): void {
    for (let tested = 0; tested < stepObjects && this.#hasRoomIn(batch); tested++) {
      const { done, value } = backlog.next();
      if (done === true) return void (this.#backlog = undefined);
      if (!value) continue;
      batch.push(value);
      this.#batchBytes += sizeOf(value);
    }
  }

  #takeQueued(batch: WatchOutput[]): void {
    for (const output of this.#queue) {
      if (!this.#hasRoomIn(batch)) break;
      batch.push(output);
      this.#batchBytes += sizeOf(output);
      if (output.type !== 'BOOKMARK') this.#sentRevision = output.version.revision;
    }
    this.#queue = this.#queue.slice(batch.length);
    this.#queuedBytes -= this.#batchBytes;
    this.#queueHolding.set(this.#queuedBytes);
  }
}
