/**
 * A buffer for the rows of one database batch, which is reused for the next batch. History pages are written
 * constantly, and repeatedly discarding off-heap memory would make V8 run full garbage collections.
 *
 * Invariant: a batch has finished before the next one begins.
 */
const firstBytes = 64 * 1024;
/** The maximum size of the reusable buffer, in bytes. Larger batches are rare, and their extra memory is not kept. */
const keptBytes = 8 * 1024 * 1024;

export class RowMemory {
  #bytes = new Uint8Array(firstBytes);
  #used = 0;

  /** Starts a batch. Buffers taken earlier must no longer be used. */
  begin(): void {
    this.#used = 0;
  }

  /** Returns a buffer of `length` bytes, which may contain old data. */
  take(length: number): Uint8Array {
    const start = this.#used;
    if (start + length > this.#bytes.length) return this.#takeMore(length);
    this.#used = start + length;
    return this.#bytes.subarray(start, this.#used);
  }

  /**
   * Switches to a new buffer of twice the size and takes `length` bytes from it. Slices of the old buffer stay valid.
   */
  #takeMore(length: number): Uint8Array {
    const larger = 2 * Math.max(this.#bytes.length, length);
    if (larger > keptBytes) return new Uint8Array(length);
    this.#bytes = new Uint8Array(larger);
    this.#used = length;
    return this.#bytes.subarray(0, length);
  }
}
