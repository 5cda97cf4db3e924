/**
 * Measures whether this process is starved of CPU time, and by what factor the member's time limits should grow. On a
 * crowded machine all members stall for a second at times, and an election would only add to their work. See
 * docs/internals/decisions/a-busy-machine-causes-no-election.md.
 *
 * A _stall_ is the time by which a timer is late, although the process has hardly run since it was set. The election
 * timeout grows to 20 times the second longest recent stall, so that a single pause of the process changes nothing. The
 * timer runs only after a hint of a delay, because an idle member should wake rarely.
 *
 * Time limits only decide when a member gives up waiting, so Raft's safety does not depend on this file.
 */
import type { Clock, Logger, Timer } from '@flotilla/base';

/** The longest stalls are several times the usual ones, and a heartbeat can meet one at each end. */
const stallsPerTimeout = 20;
const maxSlowdown = 10;
/** The number of timer periods for which a stall is remembered. */
const rememberedPeriods = 100;
/** A process that has used a larger share of the time was late because of its own work. */
const maxCpuShare = 1 / 3;
const starvedSlowdown = 2;

export interface StarvationOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tickMs: number;
  readonly electionTimeoutMs: number;
  /** Returns the CPU time that the process has used. Default: none, so that every late timer is a stall. */
  readonly cpuMs?: () => number;
  readonly onStarved?: (isStarved: boolean) => void;
}

export class Starvation {
  readonly #options: StarvationOptions;
  /** The slowdowns that the recent stalls call for, oldest first. */
  #stalls: { readonly period: number; readonly slowdown: number }[] = [];
  #period = 0;
  #lastPeriod = 0;
  #slowdown = 1;
  #isStarved = false;
  /** The time that the member has spent in blocking writes. */
  #blockedMs = 0;
  /** The period of the last stall that no blocking write explains. */
  #unexplainedPeriod = -Infinity;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(options: StarvationOptions) {
    this.#options = options;
  }

  /** Returns the factor by which time limits should grow, from 1 to 10. */
  readonly slowdown = (): number => this.#slowdown;

  /**
   * Returns true from a slowdown of 2 on, until the slowdown is back at 1, or blocking writes explain all recent stalls. A
   * starved member makes more such writes, so a slow disk would otherwise keep it starved for ever.
   */
  readonly isStarved = (): boolean => this.#isStarved;

  /** Reports that a tick or a heartbeat came `lateMs` after it was due. A long delay starts or prolongs the measuring. */
  readonly suspect = (lateMs: number): void => {
    if (this.#stopped || this.#slowdownFor(lateMs) <= 1) return;
    this.#lastPeriod = this.#period + rememberedPeriods;
    this.#timer ??= this.#startTimer();
  };

  /** Reports that a write has blocked the process. */
  readonly blocked = (durationMs: number): void => void (this.#blockedMs += durationMs);

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #slowdownFor(stallMs: number): number {
    return Math.min(maxSlowdown, (stallsPerTimeout * stallMs) / this.#options.electionTimeoutMs);
  }

  #startTimer(): Timer {
    const { clock, tickMs, cpuMs = () => 0 } = this.#options;
    const [setMs, cpuBeforeMs, blockedBeforeMs] = [clock.monotonicMs(), cpuMs(), this.#blockedMs];
    const ring = (): void => {
      const elapsedMs = clock.monotonicMs() - setMs;
      const stallMs = cpuMs() - cpuBeforeMs > maxCpuShare * elapsedMs ? 0 : elapsedMs - tickMs;
      this.#record(stallMs, this.#blockedMs - blockedBeforeMs);
      this.#timer = this.#period < this.#lastPeriod ? this.#startTimer() : undefined;
    };
    return clock.after(tickMs, ring, { unref: true });
  }

  #record(stallMs: number, blockedMs: number): void {
    const now = ++this.#period;
    const slowdown = this.#slowdownFor(stallMs);
    this.#stalls = this.#stalls.filter(({ period }) => now - period < rememberedPeriods);
    if (slowdown > 1) this.#stalls.push({ period: now, slowdown });
    this.suspect(stallMs);
    let [longest, second] = [1, 1];
    for (const stall of this.#stalls) {
      second = Math.max(second, Math.min(longest, stall.slowdown));
      longest = Math.max(longest, stall.slowdown);
    }
    this.#slowdown = second;
    if (this.#slowdownFor(stallMs - blockedMs) > 1) this.#unexplainedPeriod = now;
    const lacksCpu = now - this.#unexplainedPeriod < rememberedPeriods;
    this.#report(lacksCpu && (this.#isStarved ? second > 1 : second >= starvedSlowdown));
  }

  #report(isStarved: boolean): void {
    if (isStarved === this.#isStarved) return;
    this.#isStarved = isStarved;
    const { logger, onStarved } = this.#options;
    if (isStarved) logger.warn('this member is starved of CPU time, and waits longer for its peers');
    else logger.info('this member is no longer starved of CPU time');
    onStarved?.(isStarved);
  }
}
