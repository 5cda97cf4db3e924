/** Lets other requests have the thread between the steps of a large one. A small request never waits. */
import { setImmediate as nextTurn } from 'node:timers/promises';

/** The time after which a request gives the thread up at the end of its current step. */
const turnMs = 20;

/** Measures how long a request has held the thread. It reads the real clock, because the thread is real in tests too. */
export class Turn {
  #startMs = performance.now();

  /** Ask this before `await pass()`: an `await` at each step would slow small requests down. */
  get isOver(): boolean {
    return performance.now() - this.#startMs > turnMs;
  }

  /** Resolves after timers and sockets have been served, and begins a new turn. */
  async pass(): Promise<void> {
    // The first callback may still run in the current round of the event loop.
    await nextTurn();
    await nextTurn();
    this.#startMs = performance.now();
  }

  /** Runs a computation to its end, and passes the thread on between its steps. */
  async run<T>(steps: Iterator<void, T>): Promise<T> {
    for (;;) {
      const step = steps.next();
      if (this.isOver) await this.pass();
      if (step.done === true) return step.value;
    }
  }
}
