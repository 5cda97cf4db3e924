/** Tracks how fast the disk has been, to decide whether the next write may block its caller. */

/** A disk is fast if a write with its sync takes at most this long on average. A fast disk takes 0.1 to 0.5 ms. */
const fastMs = 2;
/** The average covers about this many writes. The same number of writes in a row must not have hung. */
const provingWrites = 16;
/** A write that took this long hung, milliseconds. */
const hungMs = 10;

export class DiskLatency {
  #toProve = provingWrites;
  #averageMs = fastMs;

  /** Whether the last writes were fast. */
  get fast(): boolean {
    return this.#toProve === 0 && this.#averageMs <= fastMs;
  }

  /** Records the duration of a write and its sync. */
  took(durationMs: number): void {
    this.#averageMs += (durationMs - this.#averageMs) / provingWrites;
    if (durationMs >= hungMs) this.#toProve = provingWrites;
    else if (this.#toProve > 0) this.#toProve--;
  }
}
