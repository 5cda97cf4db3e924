/** Writes the buffered output of all connections, with one write for each connection. */

export interface Flushable {
  flush(): void;
}

export class Flusher {
  readonly #schedule: (flush: () => void) => void;
  #waiting: Flushable[] = [];
  #scheduled = false;

  /** @param schedule calls back when the gathering is over. */
  constructor(schedule: (flush: () => void) => void) {
    this.#schedule = schedule;
  }

  /** Add each connection only once. The caller remembers that it was added. */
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
