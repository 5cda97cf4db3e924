/** Counts by key. A key whose count is back at 0 takes no memory. */
export class Tally {
  readonly #counts = new Map<string, number>();

  add(key: string, amount: 1 | -1): void {
    const count = (this.#counts.get(key) ?? 0) + amount;
    if (count === 0) this.#counts.delete(key);
    else this.#counts.set(key, count);
  }

  has(key: string): boolean {
    return this.#counts.has(key);
  }
}
