/**
 * Counts for how many checks a number has not changed. With checks at regular intervals, no timer is needed for each
 * item.
 */
export class Standstill {
  #seen: number | undefined;
  #looks = 0;

  /** @returns how many looks in a row before this one have found the same number. */
  look(progress: number): number {
    this.#looks = progress === this.#seen ? this.#looks + 1 : 0;
    this.#seen = progress;
    return this.#looks;
  }
}
