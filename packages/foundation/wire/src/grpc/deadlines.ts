/**
 * Tracks the deadlines of all calls of a server or channel with a single timer. That is cheaper than one timer per
 * call, because most calls finish long before their deadline.
 */
import { InFlightMap, startTimer, type Timer } from '@flotilla/base';

export interface Expiring {
  /** The deadline, as a `performance.now()` time. */
  readonly deadlineAt: number;
  expire(): void;
}

/** The minimum delay for the deadline timer. */
const leastDelayMs = 1;

export class Deadlines {
  readonly #calls = new InFlightMap<Expiring, Expiring>();
  #timer: Timer | undefined;
  #dueAt = Infinity;

  add(call: Expiring): void {
    this.#calls.set(call, call);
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
    for (const call of this.#calls.values()) {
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

/**
 * The length in milliseconds of each unit of the `grpc-timeout` header, whose value is up to eight digits followed by a
 * unit.
 */
const unitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };
const maxDigits = 8;

/** Parses a `grpc-timeout` header value into milliseconds. Returns NaN if the value is malformed. */
export function parseTimeoutMs(text: string): number {
  const unit = unitMs[text.charAt(text.length - 1)];
  const digits = text.slice(0, -1);
  return unit === undefined || !/^\d{1,8}$/.test(digits) ? Number.NaN : Number(digits) * unit;
}

/**
 * Formats a timeout for the `grpc-timeout` header, rounding up to a value that the header can express. The maximum is
 * 11,000 years.
 */
export function timeoutText(timeoutMs: number): string {
  for (const unit of ['m', 'S', 'M']) {
    const count = Math.max(1, Math.ceil(timeoutMs / (unitMs[unit] ?? 1)));
    if (count < 10 ** maxDigits) return `${count}${unit}`;
  }
  return `${Math.min(Math.ceil(timeoutMs / 3_600_000), 10 ** maxDigits - 1)}H`;
}
