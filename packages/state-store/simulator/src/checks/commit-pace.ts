/**
 * Records when leaders were elected, and the periods in which commits stalled: either an entry stayed uncommitted for
 * too long, or nothing was committed although clients were active. The simulator's timing checks exclude these periods.
 */
import type { Scheduler } from '../environment/scheduler.ts';

interface Stretch {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The time within which a healthy leader commits an entry, in milliseconds. A longer delay counts as a stall. */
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

  /** Records that an entry was committed, and records a stall if the commit took too long. */
  committed(name: string): void {
    const nowMs = this.#time.nowMs;
    if (!this.#isIdle) this.#stalled(this.#committedMs);
    this.#stalled(this.#appendedMs.get(name) ?? nowMs);
    this.#committedMs = nowMs;
  }

  /** Records that the steady workload has ended. From then on, a period without commits does not count as a stall. */
  idle(): void {
    this.#stalled(this.#committedMs);
    this.#isIdle = true;
  }

  #stalled(fromMs: number): void {
    const toMs = this.#time.nowMs;
    if (toMs - fromMs > promptMs) this.#stalls.push({ fromMs, toMs });
  }

  /** Returns the times at which leaders were elected within the given period. */
  electionsMs({ fromMs, toMs }: Stretch): readonly number[] {
    return this.#electionsMs.filter((atMs) => atMs >= fromMs && atMs <= toMs);
  }

  /** Returns the number of milliseconds within the given period during which commits were stalled. */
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
