/**
 * A simulated process: one run of a program on a machine. Every event for the program passes through this class, so the
 * program can be killed or paused between any two events. Each process has its own clock, which can drift.
 */
import type { Clock, Timer } from '@flotilla/base';
import type { Scheduler } from './scheduler.ts';

const startWallMs = 1_767_225_600_000;
const shortestTimerMs = 1;

export class Process {
  readonly name: string;
  readonly #scheduler: Scheduler;
  /** The speed of the process's clock, in milliseconds per millisecond of simulated time. */
  readonly #pace: number;
  readonly #bornMs: number;
  readonly #iterationMs: number;
  readonly #onDeath = new Set<() => void>();
  #isAlive = true;
  #isPaused = false;
  #diedWithoutAWord = false;
  /** Events that arrived while the process was paused. */
  #waiting: (() => void)[] = [];
  #wallOffsetMs = 0;

  constructor(options: {
    readonly name: string;
    readonly scheduler: Scheduler;
    readonly pace: number;
    /** The duration of one iteration of the process's event loop, in milliseconds. */
    readonly iterationMs: number;
  }) {
    this.name = options.name;
    this.#scheduler = options.scheduler;
    this.#pace = options.pace;
    this.#bornMs = options.scheduler.nowMs;
    this.#iterationMs = options.iterationMs;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  readonly clock: Clock = {
    wallMs: () => startWallMs + this.#wallOffsetMs + this.#scheduler.nowMs,
    monotonicMs: () => (this.#scheduler.nowMs - this.#bornMs) * this.#pace,
    // Timers have a minimum delay. Otherwise code that waits for the time remaining until a deadline could keep waking
    // up just before the deadline.
    after: (delayMs, callback) => this.after(Math.max(shortestTimerMs, delayMs) / this.#pace, callback),
    every: (periodMs, callback) => {
      let timer: Timer;
      const again = (): void => {
        timer = this.after(periodMs / this.#pace, () => {
          again();
          callback();
        });
      };
      again();
      return { cancel: () => timer.cancel() };
    },
  };

  readonly endOfIteration = (callback: () => void): void => void this.after(this.#iterationMs, callback);

  /**
   * Calls `callback` after `delayMs` of simulated time. The call is deferred while the process is paused, and dropped
   * if the process has died.
   */
  after(delayMs: number, callback: () => void): Timer {
    let canceled = false;
    const act = (): void => {
      if (!canceled) callback();
    };
    const timer = this.#scheduler.after(delayMs, () => this.take(act));
    return {
      cancel() {
        canceled = true;
        timer.cancel();
      },
    };
  }

  /**
   * Delivers an event to the process immediately, or when it resumes if it is paused. Events for a dead process are
   * dropped.
   */
  take(callback: () => void): void {
    if (!this.#isAlive) return;
    if (this.#isPaused) this.#waiting.push(callback);
    else callback();
  }

  /** Resolves after `delayMs` of simulated time. Never resolves if the process dies first. */
  wait(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.after(delayMs, resolve));
  }

  onDeath(callback: () => void): () => void {
    this.#onDeath.add(callback);
    return () => this.#onDeath.delete(callback);
  }

  pause(): void {
    this.#isPaused = true;
  }

  /**
   * Resumes a paused process. The events that arrived during the pause are handled in order, each in a separate iteration.
   */
  resume(): void {
    this.#isPaused = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const act of waiting) this.#scheduler.after(0, () => this.take(act));
  }

  moveWallClock(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  /** True if the process died from a power loss, so its peers were not notified that their connections had closed. */
  get diedWithoutAWord(): boolean {
    return this.#diedWithoutAWord;
  }

  /** Kills the process, so that it receives no more events. */
  kill(options: { readonly withoutAWord: boolean } = { withoutAWord: false }): void {
    if (!this.#isAlive) return;
    this.#isAlive = false;
    this.#diedWithoutAWord = options.withoutAWord;
    this.#waiting = [];
    for (const callback of this.#onDeath) callback();
    this.#onDeath.clear();
  }
}
