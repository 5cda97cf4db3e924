/**
 * The messages of a stream that have arrived and wait to be read: requests at a server, responses at a client. How many
 * may wait is the window of the stream: `consumed` is called as they are taken.
 *
 * Invariant: a message and a reader never both wait.
 */
import type { RequestStream } from '../rpc/service.ts';

/** Beyond this many waiting bytes, the sender is paused. */
export const maxWaitingBytes = 256 * 1024;

/** About the memory of the objects of a small decoded message. */
const messageOverheadBytes = 128;

/** The bytes that a message counts as while it waits, given those of the body that it came in. */
export function waitingCost(message: Buffer, bodyBytes: number): number {
  return Math.max(message.length, bodyBytes, messageOverheadBytes);
}

/** A linked list, because `shift` takes linear time on a large array. */
interface Item {
  readonly message: unknown;
  readonly bytes: number;
  next: Item | undefined;
}

interface Waiter {
  resolve(result: IteratorResult<unknown, undefined>): void;
  reject(error: unknown): void;
}

const over: IteratorResult<unknown, undefined> = { value: undefined, done: true };

export class MessageQueue implements RequestStream<unknown> {
  /** Bytes that wait. */
  waitingBytes = 0;
  readonly #consumed: (bytes: number) => void;
  #first: Item | undefined;
  #last: Item | undefined;
  #waiter: Waiter | undefined;
  #take: ((message: unknown) => void) | undefined;
  /** Whether the reader has stopped reading. */
  #abandoned = false;
  #ended = false;
  #failure: Error | undefined;

  constructor(consumed: (bytes: number) => void) {
    this.#consumed = consumed;
  }

  push(message: unknown, bytes: number): void {
    if (this.#abandoned || this.#take || this.#waiter) {
      this.#consumed(bytes);
      if (this.#take) return this.#take(message);
      const waiter = this.#waiter;
      this.#waiter = undefined;
      waiter?.resolve({ value: message, done: false });
      return;
    }
    const item = { message, bytes, next: undefined };
    if (this.#last) this.#last.next = item;
    else this.#first = item;
    this.#last = item;
    this.waitingBytes += bytes;
  }

  /** No more messages come, because of an error or not. The first end counts. */
  end(failure?: Error): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#failure = failure;
    const waiter = this.#waiter;
    this.#waiter = undefined;
    if (failure) waiter?.reject(failure);
    else waiter?.resolve(over);
  }

  forEach(take: (message: unknown) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const stop = (): void => {
        this.#take = undefined;
        this.#abandoned = true;
      };
      const takeOrStop = (message: unknown): void => {
        try {
          take(message);
        } catch (error) {
          stop();
          reject(error as Error);
        }
      };
      for (let item = this.#shift(); item && !this.#abandoned; item = this.#shift()) takeOrStop(item.message);
      if (this.#abandoned) return;
      if (this.#ended) return this.#failure ? reject(this.#failure) : resolve();
      this.#take = takeOrStop;
      this.#waiter = { resolve: () => resolve(), reject };
    });
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown, undefined> {
    return {
      next: () => {
        const item = this.#shift();
        if (item) return Promise.resolve({ value: item.message, done: false });
        if (this.#failure) return Promise.reject(this.#failure);
        if (this.#ended || this.#abandoned) return Promise.resolve(over);
        return new Promise((resolve, reject) => {
          this.#waiter = { resolve, reject };
        });
      },
      return: () => {
        this.abandon();
        return Promise.resolve(over);
      },
    };
  }

  /** Drops what waits and what still comes. */
  abandon(): void {
    this.#abandoned = true;
    while (this.#shift());
    this.#waiter?.resolve(over);
    this.#waiter = undefined;
  }

  #shift(): Item | undefined {
    const item = this.#first;
    if (!item) return undefined;
    this.#first = item.next;
    if (!item.next) this.#last = undefined;
    this.waitingBytes -= item.bytes;
    this.#consumed(item.bytes);
    return item;
  }
}
