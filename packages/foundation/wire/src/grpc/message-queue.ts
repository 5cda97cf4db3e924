/**
 * Buffers the received messages of a stream until they are read: requests on a server, and responses on a client. The
 * stream's flow-control window limits the size of the buffer, because the `consumed` callback is called only as
 * messages are read.
 *
 * Invariant: the reader is never waiting while a message is buffered.
 */
import type { RequestStream } from '../rpc/service.ts';

/** The number of buffered bytes above which the sender is paused. */
export const maxWaitingBytes = 256 * 1024;

/** The approximate memory overhead of the JavaScript objects for a small decoded message. */
const messageOverheadBytes = 128;

/**
 * Returns the size that a buffered message counts toward `maxWaitingBytes`: the largest of its decompressed size, its
 * size on the wire (`bodyBytes`) and a fixed minimum.
 */
export function waitingCost(message: Buffer, bodyBytes: number): number {
  return Math.max(message.length, bodyBytes, messageOverheadBytes);
}

/** An entry in the queue. The queue is a linked list, because `Array.shift` takes linear time on a large array. */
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
  /** The total size of the buffered messages, in bytes. */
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

  /** Marks the end of the stream, with an error if `failure` is given. Only the first call has an effect. */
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

  /** Discards all buffered messages and any that arrive later. */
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
