/**
 * The flow control window of unacknowledged appends to one follower. It is a ring buffer of (last index, size in
 * bytes), bounded both in messages and in bytes.
 */
import { invariant } from './invariant.ts';

export class Inflights {
  readonly #lastIndexes: Float64Array;
  readonly #sizes: Float64Array;
  readonly #maxBytes: number;
  #start = 0;
  #count = 0;
  #bytes = 0;

  constructor({ maxMessages, maxBytes }: { maxMessages: number; maxBytes: number }) {
    this.#lastIndexes = new Float64Array(maxMessages);
    this.#sizes = new Float64Array(maxMessages);
    this.#maxBytes = maxBytes;
  }

  get count(): number {
    return this.#count;
  }

  /** Whether the window is full. One message may exceed the byte limit, so that an entry of any size can be sent. */
  get full(): boolean {
    return this.#count === this.#lastIndexes.length || this.#bytes >= this.#maxBytes;
  }

  add({ lastIndex, bytes }: { lastIndex: number; bytes: number }): void {
    invariant(!this.full, 'an append left though the window is full');
    const slot = (this.#start + this.#count) % this.#lastIndexes.length;
    this.#lastIndexes[slot] = lastIndex;
    this.#sizes[slot] = bytes;
    this.#count++;
    this.#bytes += bytes;
  }

  /** Frees the appends up to `index`, which the follower has acknowledged. */
  freeTo(index: number): void {
    while (this.#count > 0 && (this.#lastIndexes[this.#start] as number) <= index) {
      this.#bytes -= this.#sizes[this.#start] as number;
      this.#start = (this.#start + 1) % this.#lastIndexes.length;
      this.#count--;
    }
  }

  clear(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }
}
