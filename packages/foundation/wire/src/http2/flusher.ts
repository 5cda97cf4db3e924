/** Writes the buffered output of all connections, with one write for each connection. */

export interface Flushable {
  flush(): void;
}

export class Flusher {
  readonly #schedule: (flush: () => void) => void;
  #waiting: Flushable[] = [];
  #scheduled = false;

  /** @param schedule arranges for `flush` to be called later, once the current batch of output has been buffered */
  constructor(schedule: (flush: () => void) => void) {
    this.#schedule = schedule;
  }

  /**
   * Schedules a connection to be flushed. There is no check for duplicates, so the caller must not add it again before
   * the flush.
   */
  add(flushable: Flushable): void {
    this.#waiting.push(flushable);
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#schedule(this.#flushAll);
  }

  readonly #flushAll = (): void => {
    this.#scheduled = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const flushable of waiting) flushable.flush();
  };
}
