/**
 * Makes a CPU-heavy request yield to the event loop between its steps, so that other requests can run. A small request
 * never yields.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';

/** The time after which a request yields to the event loop at the end of its current step. */
const turnMs = 20;

/**
 * Measures how long a request has run without yielding. It uses the real clock, because it measures real blocking of
 * the event loop even in tests.
 */
export class Turn {
  #startMs = performance.now();

  /**
   * True if the request has run long enough that it should yield. Check this before `await pass()`, because an `await`
   * at every step would slow down small requests.
   */
  get isOver(): boolean {
    return performance.now() - this.#startMs > turnMs;
  }

  /** Yields to the event loop until timers and I/O have been processed, and then restarts the measurement. */
  async pass(): Promise<void> {
    // Wait twice, because the first callback may still run in the current event loop iteration.
    await nextTurn();
    await nextTurn();
    this.#startMs = performance.now();
  }

  /**
   * Runs a stepwise computation to completion, and yields to the event loop between steps whenever it has run too long.
   */
  async run<T>(steps: Iterator<void, T>): Promise<T> {
    for (;;) {
      const step = steps.next();
      if (this.isOver) await this.pass();
      if (step.done === true) return step.value;
    }
  }
}
