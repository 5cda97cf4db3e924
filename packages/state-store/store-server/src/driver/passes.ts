/**
 * Decides when the Raft driver runs a _pass_ of its loop. Most passes run at the end of the event loop
 * iteration, so that all socket input forms one batch. A single entry has nothing to be batched with, so its pass runs
 * as soon as the current callback returns, which lowers the latency of a single put.
 */

/**
 * Maximum number of consecutive iterations of the Raft driver's loop that may run without letting the event loop poll
 * the sockets.
 */
const mostHurried = 64;

export interface PassesOptions {
  /** Runs `callback` at the end of this iteration of the event loop, after the sockets were polled. */
  readonly endOfIteration: (callback: () => void) => void;
  /** Runs `callback` as soon as the current callback has returned. */
  readonly soon: (callback: () => void) => void;
  /** Returns true if at most one entry is awaiting commit, so that there is nothing to batch. */
  readonly isCalm: () => boolean;
  readonly pass: () => void;
}

export class Passes {
  readonly #options: PassesOptions;
  #asked = false;
  /**
   * The number of iterations of the Raft driver's loop that `hurry` has run early since the sockets were last polled.
   */
  #hurried = 0;

  constructor(options: PassesOptions) {
    this.#options = options;
  }

  /** Schedules an iteration of the Raft driver's loop, to run after the event loop has polled the sockets. */
  readonly schedule = (): void => {
    if (this.#asked) return;
    this.#asked = true;
    this.#hurried = 0;
    this.#options.endOfIteration(this.#take);
  };

  /**
   * Schedules a pass for a new entry or commit index. If no other entry is
   * awaiting commit, the pass runs without waiting for the sockets to be polled.
   */
  readonly hurry = (): void => {
    if (this.#asked) return;
    if (this.#hurried === mostHurried || !this.#options.isCalm()) return this.schedule();
    this.#asked = true;
    this.#hurried++;
    this.#options.soon(this.#take);
  };

  readonly #take = (): void => {
    this.#asked = false;
    this.#options.pass();
  };
}
