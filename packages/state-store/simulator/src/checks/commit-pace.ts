/**
 * Records when leaders were elected, and the periods in which commits stalled: an entry stayed uncommitted for long, or
 * nothing was committed although there was work. Promises about time do not apply in these periods.
 */
import type { Scheduler } from '../environment/scheduler.ts';

interface Stretch {
  readonly fromMs: number;
  readonly toMs: number;
}

/** A leader that is at work commits within this time, milliseconds. */
const promptMs = 50;

export class CommitPace {
  readonly #time: Pick<Scheduler, 'nowMs'>;
  readonly #appendedMs = new Map<string, number>();
  readonly #electionsMs: number[] = [];
  readonly #stalls: Stretch[] = [];
  #committedMs = 0;
  #isIdle = false;

  constructor(time: Pick<Scheduler, 'nowMs'>) {
    this.#time = time;
  }

  elected(): void {
    this.#electionsMs.push(this.#time.nowMs);
  }

  /** Records that an entry was appended to a log for the first time. */
  appended(name: string): void {
    this.#appendedMs.set(name, this.#time.nowMs);
  }

  /** An entry is known to be committed. */
  committed(name: string): void {
    const nowMs = this.#time.nowMs;
    if (!this.#isIdle) this.#stalled(this.#committedMs);
    this.#stalled(this.#appendedMs.get(name) ?? nowMs);
    this.#committedMs = nowMs;
  }

  /** Records that steady work has ended. From now on, a time without commits is no stall. */
  idle(): void {
    this.#stalled(this.#committedMs);
    this.#isIdle = true;
  }

  #stalled(fromMs: number): void {
    const toMs = this.#time.nowMs;
    if (toMs - fromMs > promptMs) this.#stalls.push({ fromMs, toMs });
  }

  /** When leaders were elected in a stretch of time. */
  electionsMs({ fromMs, toMs }: Stretch): readonly number[] {
    return this.#electionsMs.filter((atMs) => atMs >= fromMs && atMs <= toMs);
  }

  /** How much of a stretch of time was without a leader that got entries committed. */
  stalledMs({ fromMs, toMs }: Stretch): number {
    let stalledMs = 0;
    let countedToMs = fromMs;
    for (const stall of [...this.#stalls].sort((a, b) => a.fromMs - b.fromMs)) {
      const endMs = Math.min(stall.toMs, toMs);
      stalledMs += Math.max(0, endMs - Math.max(stall.fromMs, countedToMs));
      countedToMs = Math.max(countedToMs, endMs);
    }
    return stalledMs;
  }
}
