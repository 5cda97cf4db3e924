/**
 * Writes the responses of one Watch call to its sink, and queues them while the client does not read. What is queued
 * counts toward the clients' budget. If the budget evicts the queue, its events are dropped, and their watchers get
 * them from the history later.
 */
import { type Account, type ClientBudget, assert } from '@flotilla/base';
import { Encoded, type EncodedRun, type ResponseSink, type etcdserverpb } from '@flotilla/wire';
import { toRpcError } from '../requests/errors.ts';
import type { Watcher } from './watcher.ts';

type WatchResponse = etcdserverpb.WatchResponse.$Properties;

/** Events that write themselves to the sink when it is their turn. Exactly one of the methods is called. */
export interface DeferredEvents {
  send(): Promise<void>;
  drop(): void;
}

export interface QueuedEvents {
  readonly response: Encoded | DeferredEvents;
  readonly watcher: Watcher;
  readonly eventCount: number;
  /** The revision of the first event, or undefined for a fragment that continues the previous response. */
  readonly revision: number | undefined;
}

/** A response without events. */
interface QueuedAnswer {
  readonly answer: WatchResponse;
  readonly isProgress: boolean;
}

export interface ResponseQueueOptions {
  readonly sink: ResponseSink<WatchResponse>;
  readonly budget: ClientBudget;
  /** Called after the client has read. */
  readonly onDrained: () => void;
  /** Called for each watcher whose events were dropped, with the first revision that it lacks. */
  readonly onDropped: (watcher: Watcher, revision: number) => void;
  /** Called if the call cannot go on. */
  readonly onFailure: (error: Error) => void;
}

/** The estimated memory of a queued response in bytes, in addition to its encoded size. */
const overheadBytes = 256;
const queuedAnswersMax = 10_000;

export class ResponseQueue {
  /** The number of events and of bytes that wait in the queue. */
  eventCount = 0;
  bytes = 0;
  /** True while the sink takes nothing. */
  isBlocked = false;
  /** True from an eviction until the client reads again. */
  isEvicted = false;
  readonly #options: ResponseQueueOptions;
  readonly #events: Account;
  readonly #answers: Account;
  /** The slots before `#next` are cleared, because a slow client may never empty the queue. */
  #queue: (QueuedEvents | QueuedAnswer | undefined)[] = [];
  #next = 0;
  #answerCount = 0;
  #responseCount = 0;
  #sentBytes = 0;
  #isClosed = false;

  constructor(options: ResponseQueueOptions) {
    this.#options = options;
    const transferredBytes = (): number => this.#sentBytes;
    this.#events = options.budget.open({ isLossless: true, transferredBytes, evict: () => this.#evict() });
    this.#answers = options.budget.open({ transferredBytes, evict: () => this.#giveUp() });
  }

  /** Sends a response without events. A client that keeps asking for such responses and reads none is disconnected. */
  answer(answer: WatchResponse, { isProgress = false } = {}): void {
    if (this.#answerCount >= queuedAnswersMax) this.#giveUp();
    else this.push({ answer, isProgress });
  }

  push(queued: QueuedEvents | QueuedAnswer): void {
    if (this.#isClosed) return drop(queued);
    if (!this.isBlocked) return this.#write(queued);
    this.#queue.push(queued);
    this.#count(queued, 1);
  }

  /** Tries to send several responses in one write. Returns false if they must be pushed individually. */
  tryRun(build: () => EncodedRun): boolean {
    const { sink } = this.#options;
    if (!sink.writeRun || this.isBlocked || this.#isClosed) return false;
    if (!sink.writeRun(build())) this.#blockUntil(sink.drained());
    return true;
  }

  close(): void {
    this.#isClosed = true;
    this.#keep(() => false);
  }

  #write(queued: QueuedEvents | QueuedAnswer): void {
    const { sink } = this.#options;
    if ('answer' in queued) {
      this.#sentBytes += overheadBytes;
      if (!sink.write(queued.answer)) this.#blockUntil(sink.drained());
    } else if (queued.response instanceof Encoded) {
      this.#sentBytes += queued.response.length;
      if (!sink.write(queued.response)) this.#blockUntil(sink.drained());
    } else {
      this.#blockUntil(queued.response.send());
    }
  }

  #blockUntil(drained: Promise<void>): void {
    this.isBlocked = true;
    drained.then(() => this.#drained(), this.#options.onFailure);
  }

  /** Writes queued responses until the sink applies backpressure again. */
  #drained(): void {
    this.isBlocked = false;
    this.isEvicted = false;
    while (!this.isBlocked && this.#next < this.#queue.length) {
      const queued = this.#queue[this.#next];
      assert(queued !== undefined, 'a queue without holes');
      this.#queue[this.#next++] = undefined;
      this.#count(queued, -1);
      this.#write(queued);
    }
    if (2 * this.#next >= this.#queue.length) {
      this.#queue = this.#queue.slice(this.#next);
      this.#next = 0;
    }
    this.#options.onDrained();
  }

  #count(queued: QueuedEvents | QueuedAnswer, sign: 1 | -1): void {
    if ('answer' in queued) return this.#answers.set((this.#answerCount += sign) * overheadBytes);
    const parts = queued.response instanceof Encoded ? queued.response.parts : [];
    for (const part of parts) {
      this.bytes += sign * part.length;
      if (sign > 0) this.#events.add(part);
      else this.#events.remove(part);
    }
    this.bytes += sign * overheadBytes;
    this.eventCount += sign * queued.eventCount;
    this.#events.set((this.#responseCount += sign) * overheadBytes);
  }

  /** Drops the queued events, except the rest of a fragmented response that has begun, and the progress after them. */
  #evict(): void {
    this.isEvicted = true;
    const lacking = new Map<Watcher, number>();
    this.#keep((queued) => {
      if ('answer' in queued) return !queued.isProgress;
      const { watcher, revision } = queued;
      if (revision !== undefined && !lacking.has(watcher)) lacking.set(watcher, revision);
      return !lacking.has(watcher);
    });
    for (const [watcher, revision] of lacking) this.#options.onDropped(watcher, revision);
  }

  #keep(isKept: (queued: QueuedEvents | QueuedAnswer) => boolean): void {
    this.#queue = this.#queue.filter((queued) => {
      if (!queued) return false;
      if (isKept(queued)) return true;
      this.#count(queued, -1);
      drop(queued);
      return false;
    });
    this.#next = 0;
  }

  #giveUp(): void {
    this.#options.onFailure(toRpcError('tooManyRequests'));
  }
}

function drop(queued: QueuedEvents | QueuedAnswer): void {
  if ('response' in queued && !(queued.response instanceof Encoded)) queued.response.drop();
}
