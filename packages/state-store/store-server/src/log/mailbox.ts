/**
 * The mailbox passes a write-and-sync request to the file I/O worker thread through shared memory, which is much
 * cheaper than `postMessage`. The mailbox holds one write at a time. The write's bytes must be in a shared buffer that
 * the thread has received in an earlier message.
 *
 * Memory layout: a counter that wakes the thread (the _bell_), a flag that a write is waiting, the file descriptor, the
 * number of parts (byte ranges) in the write, and a flag that tells the thread to exit. Then follow the position,
 * offset, length and repeat count of each part.
 */
import type { FlatWrites } from './sync-write.ts';

const [bellAt, fullAt, fdAt, partsAt, endAt] = [0, 1, 2, 3, 4];
const headBytes = 24;
const numbersAPart = 4;
/**
 * Maximum number of parts (byte ranges) in a write that is passed through the shared-memory mailbox. A write with more
 * parts is sent with `postMessage`.
 */
const maxParts = 4;
export const mailboxBytes = headBytes + maxParts * numbersAPart * Float64Array.BYTES_PER_ELEMENT;

export class Mailbox {
  readonly #head: Int32Array<SharedArrayBuffer>;
  readonly #numbers: Float64Array<SharedArrayBuffer>;
  /** The shared buffer that holds the bytes to write. The offsets in the mailbox refer to it. */
  #bytes: SharedArrayBuffer | undefined;

  constructor(memory: SharedArrayBuffer) {
    this.#head = new Int32Array(memory, 0, headBytes / Int32Array.BYTES_PER_ELEMENT);
    this.#numbers = new Float64Array(memory, headBytes);
  }

  /** The current value of the wakeup counter, which `ring` increments. */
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

  /** Blocks the calling thread until the wakeup counter differs from `heard`. */
  sleep(heard: number): void {
    Atomics.wait(this.#head, bellAt, heard);
  }

  /**
   * Remembers the shared buffer of a write that is sent to the file thread with `postMessage`. Both threads call this,
   * so later writes from that buffer can be passed through this shared-memory mailbox instead.
   */
  learn(writes: FlatWrites): void {
    const [, bytes] = writes;
    if (bytes instanceof Uint8Array && bytes.buffer instanceof SharedArrayBuffer) this.#bytes = bytes.buffer;
  }

  /**
   * Stores a write in the mailbox. Returns false if the write cannot be stored and must be sent with `postMessage`
   * instead. In both cases, the caller must then wake the file thread with `ring`.
   */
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
   * Removes and returns the write in the mailbox, if there is one. The numbers are read one by one, because
   * destructuring with defaults makes V8 deoptimize this method repeatedly.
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
