/** Tracks how fast the disk has been, to decide whether the next write may block its caller. */

/**
 * Maximum average duration, in milliseconds, of a write plus its sync for the disk to count as fast. A fast disk takes
 * 0.1 to 0.5 ms.
 */
const fastMs = 2;
/**
 * Approximate number of writes that the moving average covers. The disk counts as fast only after this many consecutive
 * writes without a stall.
 */
const provingWrites = 16;
/** Duration in milliseconds from which a write counts as a stall. */
const hungMs = 10;

export class DiskLatency {
  #toProve = provingWrites;
  #averageMs = fastMs;
  #stallsInARow = provingWrites;
  readonly #isStarved: () => boolean;

  constructor(isStarved: () => boolean = () => false) {
    this.#isStarved = isStarved;
  }

  /**
   * True if the recent writes were fast on average and none of them stalled. A starved process also measures its waits
   * for a CPU, so there one recent write without a stall is enough.
   */
  get fast(): boolean {
    if (this.#isStarved()) return this.#stallsInARow < provingWrites;
    return this.#toProve === 0 && this.#averageMs <= fastMs;
  }

  /** Records the duration of a write and its sync. */
  took(durationMs: number): void {
    this.#averageMs += (durationMs - this.#averageMs) / provingWrites;
    this.#stallsInARow = durationMs >= hungMs ? this.#stallsInARow + 1 : 0;
    if (durationMs >= hungMs) this.#toProve = provingWrites;
    else if (this.#toProve > 0) this.#toProve--;
  }
}
