/** The deadlines of all calls of a server, behind one timer, because most calls end long before theirs. */
import { startTimer, type Timer } from '@flotilla/base';

export interface Expiring {
  /** On the clock of `performance.now()`. */
  readonly deadlineAt: number;
  expire(): void;
}

/** A timer is not set for less. */
const leastDelayMs = 1;

export class Deadlines {
  readonly #calls = new Set<Expiring>();
  #timer: Timer | undefined;
  #dueAt = Infinity;

  add(call: Expiring): void {
    this.#calls.add(call);
    if (call.deadlineAt < this.#dueAt) this.#setTimer(call.deadlineAt);
  }

  delete(call: Expiring): void {
    this.#calls.delete(call);
  }

  close(): void {
    this.#timer?.cancel();
    this.#calls.clear();
  }

  #setTimer(dueAt: number): void {
    this.#timer?.cancel();
    this.#dueAt = dueAt;
    const delayMs = Math.max(leastDelayMs, Math.ceil(dueAt - performance.now()));
    this.#timer = startTimer(delayMs, () => this.#expire(), { unref: true });
  }

  #expire(): void {
    this.#dueAt = Infinity;
    const now = performance.now();
    let next = Infinity;
    for (const call of this.#calls) {
      if (call.deadlineAt > now) {
        next = Math.min(next, call.deadlineAt);
      } else {
        this.#calls.delete(call);
        call.expire();
      }
    }
    if (next < Infinity) this.#setTimer(next);
  }
}
