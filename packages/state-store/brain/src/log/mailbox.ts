/**
 * Passes one write with its sync to the file thread through shared memory, which is much cheaper than a message. The
 * mailbox holds one write at a time. The bytes must lie in a shared buffer that an earlier message gave to the thread.
 *
 * The memory: a counter that wakes the thread (the _bell_), whether a write is there, the file, the number of parts,
 * whether the thread is to end; behind them position, offset, length and times of each part.
 */
import type { FlatWrites } from './sync-write.ts';

const [bellAt, fullAt, fdAt, partsAt, endAt] = [0, 1, 2, 3, 4];
const headBytes = 24;
const numbersAPart = 4;
/** A write with more parts is sent as a message. */
const maxParts = 4;
export const mailboxBytes = headBytes + maxParts * numbersAPart * Float64Array.BYTES_PER_ELEMENT;

export class Mailbox {
  readonly #head: Int32Array<SharedArrayBuffer>;
  readonly #numbers: Float64Array<SharedArrayBuffer>;
  /** The buffer that offsets refer to. */
  #bytes: SharedArrayBuffer | undefined;

  constructor(memory: SharedArrayBuffer) {
    this.#head = new Int32Array(memory, 0, headBytes / Int32Array.BYTES_PER_ELEMENT);
    this.#numbers = new Float64Array(memory, headBytes);
  }

  /** How often the bell has rung. */
  get rings(): number {
    return Atomics.load(this.#head, bellAt);
  }

  ring(): void {
    Atomics.add(this.#head, bellAt, 1);
    Atomics.notify(this.#head, bellAt);
  }

  /** Whether the thread should exit. */
  get ends(): boolean {
    return Atomics.load(this.#head, endAt) === 1;
  }

  /** Lets the thread exit once it has finished the requested work. */
  end(): void {
    Atomics.store(this.#head, endAt, 1);
    this.ring();
  }

  /** Sleeps until the bell has rung more than `heard` times. */
  sleep(heard: number): void {
    Atomics.wait(this.#head, bellAt, heard);
  }

  /** Records the shared buffer of writes that were sent as a message. Both threads know that buffer from now on. */
  learn(writes: FlatWrites): void {
    const [, bytes] = writes;
    if (bytes instanceof Uint8Array && bytes.buffer instanceof SharedArrayBuffer) this.#bytes = bytes.buffer;
  }

  /** Posts a write for the thread; false if it must be sent as a message instead. The caller rings the bell. */
  put(fd: number, writes: FlatWrites): boolean {
    const parts = writes.length / 3;
    if (parts > maxParts) return false;
    for (let i = 0; i < parts; i++) {
      const bytes = writes[3 * i + 1] as Uint8Array;
      if (bytes.buffer !== this.#bytes) return false;
      const at = i * numbersAPart;
      this.#numbers[at] = writes[3 * i] as number;
      this.#numbers[at + 1] = bytes.byteOffset;
      this.#numbers[at + 2] = bytes.length;
      this.#numbers[at + 3] = writes[3 * i + 2] as number;
    }
    this.#head[fdAt] = fd;
    this.#head[partsAt] = parts;
    Atomics.store(this.#head, fullAt, 1);
    return true;
  }

  /**
   * Takes the waiting write out of the mailbox. It reads number by number, because destructuring with defaults makes V8
   * deoptimise this repeatedly.
   */
  take(): { readonly fd: number; readonly writes: FlatWrites } | undefined {
    if (Atomics.exchange(this.#head, fullAt, 0) === 0) return undefined;
    const fd = this.#head[fdAt] as number;
    const parts = this.#head[partsAt] as number;
    const writes: (number | Uint8Array)[] = [];
    for (let i = 0; i < parts; i++) {
      const at = i * numbersAPart;
      const offset = this.#numbers[at + 1] as number;
      const length = this.#numbers[at + 2] as number;
      const bytes = new Uint8Array(this.#bytes as SharedArrayBuffer, offset, length);
      writes.push(this.#numbers[at] as number, bytes, this.#numbers[at + 3] as number);
    }
    return { fd, writes };
  }
}
