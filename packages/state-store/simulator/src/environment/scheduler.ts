/**
 * The simulator's virtual time: a queue of events, ordered by due time and then by insertion order. After each event,
 * all pending promise callbacks run before the next event, so results do not depend on how the JavaScript engine
 * interleaves them.
 */
/* oxlint-disable mechanisms/no-bare-yield -- the simulator drives the event loop itself */
import type { Timer } from '@flotilla/base';

interface Happening {
  readonly atMs: number;
  readonly order: number;
  readonly act: () => void;
  canceled: boolean;
}

/**
 * The number of `setImmediate` steps that are queued per event loop iteration. Node.js runs all pending promise
 * callbacks after each step, but between iterations it polls for I/O, which takes longer than most simulated events.
 */
const stepsAtOnce = 256;

export class Scheduler {
  readonly #heap: Happening[] = [];
  #nowMs = 0;
  #order = 0;
  #happened = 0;

  /** The simulated time since the start of the run, in milliseconds. It can be fractional. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** The number of events that have run so far. */
  get happened(): number {
    return this.#happened;
  }

  /**
   * Returns a stamp: a number greater than all earlier stamps. Stamps order observations, even those made at the same
   * simulated time.
   */
  stamp(): number {
    return ++this.#order;
  }

  after(delayMs: number, act: () => void): Timer {
    const happening = { atMs: this.#nowMs + Math.max(0, delayMs), order: ++this.#order, act, canceled: false };
    this.#push(happening);
    return {
      cancel() {
        happening.canceled = true;
      },
    };
  }

  /** Runs events until `done` returns true or no event is due before `limitMs`. */
  run(options: { readonly limitMs: number; readonly done: () => boolean }): Promise<void> {
    const { limitMs, done } = options;
    return new Promise((resolve, reject) => {
      let isOver = false;
      const step = (): void => {
        if (isOver) return;
        try {
          isOver = done() || !this.#happenNext(limitMs);
          if (isOver) resolve();
        } catch (error) {
          isOver = true;
          reject(error as Error);
        }
      };
      const go = (): void => {
        if (isOver) return;
        for (let i = 0; i < stepsAtOnce; i++) setImmediate(step);
        setImmediate(go);
      };
      // The first step is deferred, so that promise callbacks that are already pending run before the first event.
      setImmediate(go);
    });
  }

  /** Runs the next event. Returns false if no event is due before `limitMs`. */
  #happenNext(limitMs: number): boolean {
    for (let next = this.#heap[0]; next && next.atMs <= limitMs; next = this.#heap[0]) {
      this.#pop();
      if (next.canceled) continue;
      this.#nowMs = next.atMs;
      this.#happened++;
      next.act();
      return true;
    }
    this.#nowMs = Math.max(this.#nowMs, limitMs);
    return false;
  }

  #push(happening: Happening): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(happening);
    while (at > 0) {
      const parent = (at - 1) >>> 1;
      const above = heap[parent] as Happening;
      if (isBefore(above, happening)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = happening;
  }

  #pop(): Happening | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (!first || !last || heap.length === 0) return first;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && isBefore(heap[child + 1] as Happening, heap[child] as Happening)) child++;
      const below = heap[child] as Happening;
      if (isBefore(last, below)) break;
      heap[at] = below;
      at = child;
    }
    heap[at] = last;
    return first;
  }
}

function isBefore(a: Happening, b: Happening): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
}
