/**
 * Spreads a burst of requests over several event loop iterations. Seats limit how many requests run at a time, but
 * hundreds that get their seats together would all run before anybody else is heard. Each priority level has its own
 * pacer, so a burst in one level doesn't delay the single requests of another.
 */
import { behindPromises } from '@flotilla/base';
import { nextStep } from '../request/slices.ts';

/** The number of requests that may start together without waiting. */
const freeRequests = 24;
/** The number of waiting requests that start in one step. */
const requestsPerStep = 8;

export class BurstPacer {
  /** The number of requests that have started in the current run of microtasks. */
  #started = 0;
  /** The number of requests that are waiting, which later ones must not overtake. */
  #waiting = 0;
  #group: { size: number; readonly started: Promise<void> } | undefined;

  /** Returns undefined if a request may start at once, and otherwise a promise that resolves when it may. */
  pace(): Promise<void> | undefined {
    if (this.#waiting === 0 && this.#started < freeRequests) {
      if (this.#started++ === 0) behindPromises(() => (this.#started = 0));
      return undefined;
    }
    if (!this.#group || this.#group.size === requestsPerStep) this.#group = this.#openGroup();
    this.#group.size++;
    this.#waiting++;
    return this.#group.started;
  }

  #openGroup(): { size: number; readonly started: Promise<void> } {
    const group = {
      size: 0,
      started: nextStep().then(() => {
        this.#waiting -= group.size;
        if (this.#group === group) this.#group = undefined;
      }),
    };
    return group;
  }
}
