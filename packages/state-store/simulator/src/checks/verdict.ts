/** Records the first violation that a check reports in a simulator run. A violation ends the run. */
export class Verdict {
  #violation: string | undefined;

  get violation(): string | undefined {
    return this.#violation;
  }

  violate(text: string): void {
    this.#violation ??= text;
  }
}
