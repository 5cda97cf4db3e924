/**
 * Buffers the bytes that a connection is about to write, so that they reach the socket in one write. Small pieces are
 * copied into preallocated buffers (slabs), and large pieces are kept by reference. Connections share a pool of slabs,
 * and hold one only while they have pending output.
 *
 * Invariant: no byte of a slab is ever reused, so data that was passed to a socket never changes.
 */

const slabBytes = 64 * 1024;
/** The size at or above which a piece is kept by reference instead of being copied into a slab. */
const largeBytes = 8 * 1024;
/**
 * The minimum free space that a slab (a preallocated output buffer) needs in order to be returned to the pool for
 * reuse.
 */
const leastBytes = 1024;
const maxIdleSlabs = 16;

interface Slab {
  readonly bytes: Buffer;
  used: number;
}

/** A pool of the output buffers (slabs) that no connection is currently using. */
export class SlabPool {
  readonly #idle: Slab[] = [];

  take(): Slab {
    return this.#idle.pop() ?? { bytes: Buffer.allocUnsafeSlow(slabBytes), used: 0 };
  }

  give(slab: Slab): void {
    if (slabBytes - slab.used >= leastBytes && this.#idle.length < maxIdleSlabs) this.#idle.push(slab);
  }
}

export class Output {
  /** The offset in `bytes` at which to write the next byte. It is valid after {@link reserve}. */
  at = 0;
  /** The buffer of the current slab. It is valid after {@link reserve}. */
  bytes: Buffer = Buffer.alloc(0);
  readonly #pool: SlabPool;
  #slab: Slab | undefined;
  #start = 0;
  #parts: Uint8Array[] = [];
  #partBytes = 0;

  constructor(pool: SlabPool) {
    this.#pool = pool;
  }

  /** The number of buffered bytes that `take` would return. */
  get size(): number {
    return this.#slab ? this.#partBytes + this.at - this.#start : this.#partBytes;
  }

  /**
   * Ensures that `size` bytes can be written to {@link bytes}, starting at {@link at}. `size` must be smaller than a
   * slab.
   */
  reserve(size: number): void {
    if (this.#slab && this.at + size <= slabBytes) return;
    this.#endPart();
    this.#release();
    let slab = this.#pool.take();
    if (slab.used + size > slabBytes) slab = { bytes: Buffer.allocUnsafeSlow(slabBytes), used: 0 };
    this.#slab = slab;
    this.bytes = slab.bytes;
    this.at = slab.used;
    this.#start = slab.used;
  }

  /** Appends bytes to the output. A large piece is not copied, so the caller must not modify it afterwards. */
  append(piece: Uint8Array): void {
    const { length } = piece;
    if (length >= largeBytes) {
      this.#endPart();
      this.#parts.push(piece);
      this.#partBytes += length;
      return;
    }
    this.reserve(length);
    this.copy(piece);
  }

  /** Copies bytes into space that was already reserved with `reserve`. */
  copy(piece: Uint8Array): void {
    const { length } = piece;
    if (length <= 48) {
      const { bytes, at } = this;
      for (let i = 0; i < length; i++) bytes[at + i] = piece[i] ?? 0;
    } else {
      this.bytes.set(piece, this.at);
    }
    this.at += length;
  }

  /** Returns all buffered output, in order, and empties the buffer. */
  take(): readonly Uint8Array[] {
    this.#endPart();
    this.#release();
    const parts = this.#parts;
    this.#parts = [];
    this.#partBytes = 0;
    return parts;
  }

  #endPart(): void {
    if (!this.#slab || this.at === this.#start) return;
    this.#parts.push(this.bytes.subarray(this.#start, this.at));
    this.#partBytes += this.at - this.#start;
    this.#start = this.at;
  }

  #release(): void {
    if (!this.#slab) return;
    this.#slab.used = this.at;
    this.#pool.give(this.#slab);
    this.#slab = undefined;
  }
}
