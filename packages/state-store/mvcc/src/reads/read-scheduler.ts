/**
 * Shares the member's thread among the reads of its clients. A read starts at once, and most end within their first
 * slice. A longer one then takes turns with the others, a few milliseconds in each iteration of the event loop, and
 * waits while the clients' budget is full. A small read therefore never waits for a large one.
 */
import type { ClientBudget } from '@flotilla/base';
import { type PieceSink, RpcError, StatusCode } from '@flotilla/wire';
import type { Pieces } from '../encoding/piece-writer.ts';
import type { PinnedRead } from './reading.ts';
import { sliceWork } from '../mvcc/slice.ts';

/** The work that a new read may always do at once. It suffices for a few keys with 8 KB in all. */
const smallWork = 256;
/** A response of up to this size is built whole. A larger one leaves in pieces of this size. */
export const pieceBytes = 256 * 1024;
const maxLargeSorts = 2;
/** A waiting read counts as this many bytes, plus `decodedFactor` times the size of its request. */
const jobBytes = 1024;
const decodedFactor = 8;

export interface ReadSchedulerOptions {
  readonly budget: ClientBudget;
  /** Resolves in a later iteration of the event loop. */
  readonly nextSlice: () => Promise<void>;
}

export class ReadScheduler {
  readonly budget: ClientBudget;
  readonly #nextSlice: () => Promise<void>;
  /** The work that new reads may still do before the event loop has to go round. */
  #left = sliceWork;
  /** The reads that wait for a slice. Those in `#first` have a half-filled buffer, and go before the others. */
  readonly #queue = new Set<Job>();
  readonly #first = new Set<Job>();
  /** The reads that sort many keys, and those that wait to do so. */
  readonly #sorting = new Set<Job>();
  readonly #sortQueue = new Set<Job>();
  #openBytes = 0;
  #isRunning = false;

  constructor({ budget, nextSlice }: ReadSchedulerOptions) {
    this.budget = budget;
    this.#nextSlice = nextSlice;
  }

  /** True if a new read may do more than a little work right now. */
  get hasTime(): boolean {
    return this.#left > 0 && !this.budget.isFull;
  }

  /** Counts work that a new read has done. */
  spend(work: number): void {
    const hadTime = this.#left > 0;
    this.#left -= work;
    if (hadTime && this.#left <= 0) void this.#nextSlice().then(() => (this.#left = sliceWork));
  }

  /** Gives a read its first slice. The job must be closed. */
  start(read: PinnedRead, call: JobCall): Job {
    return new Job(this, read, call);
  }

  /** For `Job`: counts a read that outlasts its first slice. Returns false if there are too many. */
  admit(bytes: number): boolean {
    this.#openBytes += bytes;
    return this.#openBytes === bytes || 2 * this.#openBytes <= this.budget.maxBytes;
  }

  /** For `Job`: queues a read for another slice. */
  enqueue(job: Job, { isFirst }: { readonly isFirst: boolean }): void {
    if (!job.read.slice.isSortingMany) this.endSort(job);
    else if (this.#sorting.size < maxLargeSorts) this.#sorting.add(job);
    const mustWait = job.read.slice.isSortingMany && !this.#sorting.has(job);
    (mustWait ? this.#sortQueue : isFirst && !job.read.slice.isSortingMany ? this.#first : this.#queue).add(job);
    if (!this.#isRunning) void this.#run();
  }

  /** For `Job`: lets the next large sort begin. */
  endSort(job: Job): void {
    const [next] = this.#sorting.delete(job) ? this.#sortQueue : [];
    if (!next) return;
    this.#sortQueue.delete(next);
    this.enqueue(next, { isFirst: false });
  }

  /** For `Job`: forgets a read that was admitted. */
  remove(job: Job, bytes: number): void {
    this.#openBytes -= bytes;
    for (const queue of [this.#first, this.#queue, this.#sortQueue]) queue.delete(job);
    this.endSort(job);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#first.size + this.#queue.size > 0) {
      await this.budget.space();
      await this.#nextSlice();
      for (let left = sliceWork; left > 0 && !this.budget.isFull;) {
        const queue = this.#first.size > 0 ? this.#first : this.#queue;
        const [job] = queue;
        if (!job) break;
        queue.delete(job);
        left = await job.resume(left);
      }
    }
    this.#isRunning = false;
  }
}

export interface JobCall {
  /** The signal is only read if the job has to wait, because most calls create theirs on first use. */
  readonly context: { readonly signal: AbortSignal; readonly requestBytes: Uint8Array };
  /** The purpose of the read. Only a `read` can be refused, and the errors of a `write` say that it has taken effect. */
  readonly purpose: 'read' | 'write' | 'watch';
}

/** One read, from its first slice until it is closed. Its waits throw an RpcError if the read cannot go on. */
export class Job {
  readonly read: PinnedRead;
  readonly #scheduler: ReadScheduler;
  readonly #call: JobCall;
  /** Reports what is left of the current slice. It is undefined while the job has none. */
  #endSlice: ((left: number) => void) | undefined;
  /** Ends the current wait. */
  #wake: (() => void) | undefined;
  #admittedBytes = 0;
  #error: RpcError | undefined;

  constructor(scheduler: ReadScheduler, read: PinnedRead, call: JobCall) {
    this.#scheduler = scheduler;
    this.read = read;
    this.#call = call;
    const work = scheduler.hasTime ? sliceWork : smallWork;
    read.slice.left = work;
    this.#endSlice = (left) => scheduler.spend(work - left);
  }

  /**
   * Waits for the next slice.
   * @param options.isFirst true to go before the other reads, so that few of them hold a half-filled buffer
   */
  pause({ isFirst = false } = {}): Promise<void> {
    return this.#wait(() => this.#scheduler.enqueue(this, { isFirst }));
  }

  /** Waits until the client has read, and then for the next slice. Meanwhile the read counts toward the budget. */
  async waitForClient(drained: Promise<void>): Promise<void> {
    const evict = (): void => this.#fail(StatusCode.UNAVAILABLE, 'the client reads the response too slowly');
    const account = this.#scheduler.budget.open({ transferredBytes: () => 0, evict });
    account.set(jobBytes + this.read.slice.heldBytes);
    try {
      await this.#wait(() => {
        this.#scheduler.endSort(this);
        void drained.then(() => this.#wake?.());
      });
    } finally {
      account.set(0);
    }
    await this.pause();
  }

  /** Writes pieces to a sink as fast as the client reads. */
  async send(message: Iterable<Pieces>, sink: PieceSink): Promise<void> {
    for (const pieces of message) {
      if (!pieces) await this.pause({ isFirst: true });
      else if (pieces.map((piece) => sink.write(piece)).every(Boolean)) await this.pause();
      else await this.waitForClient(sink.drained());
    }
  }

  /** For `ReadScheduler`: gives the job a slice, and resolves with what the job leaves of it. */
  resume(work: number): Promise<number> {
    this.read.slice.left = work;
    this.#wake?.();
    return new Promise((resolve) => (this.#endSlice = resolve));
  }

  close(): void {
    this.read.pin.release();
    this.#giveUpSlice();
    if (this.#admittedBytes === 0) return;
    this.#call.context.signal.removeEventListener('abort', this.#cancel);
    this.#scheduler.remove(this, this.#admittedBytes);
    this.#admittedBytes = 0;
  }

  /** Returns the error with which a read is given up. It says whether a write has taken effect. */
  failure(status: StatusCode, reason: string): RpcError {
    if (this.#call.purpose !== 'write') return new RpcError(status, `etcdserver: ${reason}`);
    // Clients may repeat a call that is UNAVAILABLE.
    const code = status === StatusCode.UNAVAILABLE ? StatusCode.ABORTED : status;
    return new RpcError(code, `etcdserver: the request has been committed, but ${reason}`);
  }

  async #wait(begin: () => void): Promise<void> {
    if (this.#admittedBytes === 0) this.#admit();
    this.#giveUpSlice();
    if (!this.#error) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        begin();
      });
    }
    if (this.#error) throw this.#error;
  }

  #giveUpSlice(): void {
    this.#endSlice?.(this.read.slice.left);
    this.#endSlice = undefined;
  }

  #admit(): void {
    const { context, purpose } = this.#call;
    const { pin } = this.read;
    this.#admittedBytes = jobBytes + decodedFactor * context.requestBytes.length;
    if (!this.#scheduler.admit(this.#admittedBytes) && purpose === 'read')
      this.#fail(StatusCode.UNAVAILABLE, 'too many large reads');
    pin.onRevoked = () => this.#fail(StatusCode.UNAVAILABLE, 'the revision of the response is no longer available');
    if (pin.isRevoked) pin.onRevoked();
    context.signal.addEventListener('abort', this.#cancel, { once: true });
    if (context.signal.aborted) this.#cancel();
  }

  readonly #cancel = (): void => {
    this.#error ??= new RpcError(StatusCode.CANCELLED, 'context canceled');
    this.#wake?.();
  };

  #fail(status: StatusCode, reason: string): void {
    this.#error ??= this.failure(status, reason);
    this.#wake?.();
  }
}
