/**
 * Decides when the driver's turns run. Most run at the end of the event loop's turn, so that all input from the sockets
 * forms one batch. A single entry has nothing to wait for: its turn runs as soon as the current callback returns, which
 * lowers the latency of a single put.
 */

/** The most early turns in a row before the sockets must be polled again. */
const mostHurried = 64;

export interface TurnsOptions {
  /** Runs `callback` at the end of this turn of the event loop, after the sockets were polled. */
  readonly endOfTurn: (callback: () => void) => void;
  /** Runs `callback` as soon as the current callback has returned. */
  readonly soon: (callback: () => void) => void;
  /** Whether at most one entry is in progress, so that there is nothing to batch. */
  readonly isCalm: () => boolean;
  readonly turn: () => void;
}

export class Turns {
  readonly #options: TurnsOptions;
  #asked = false;
  /** The number of early turns since the sockets were last polled. */
  #hurried = 0;

  constructor(options: TurnsOptions) {
    this.#options = options;
  }

  /** Schedules a turn after the sockets were polled. */
  readonly schedule = (): void => {
    if (this.#asked) return;
    this.#asked = true;
    this.#hurried = 0;
    this.#options.endOfTurn(this.#take);
  };

  /** Schedules a turn for a new entry or commit index. It runs early if no other entry is in progress. */
  readonly hurry = (): void => {
    if (this.#asked) return;
    if (this.#hurried === mostHurried || !this.#options.isCalm()) return this.schedule();
    this.#asked = true;
    this.#hurried++;
    this.#options.soon(this.#take);
  };

  readonly #take = (): void => {
    this.#asked = false;
    this.#options.turn();
  };
}
