/** Collects the leaders and the latencies that `--report` draws. Times are in milliseconds since the run began. */
import type { Clock } from '@flotilla/base';
import type { Leader, LeaderRole } from '@flotilla/local-cluster/leaders';
import type { ProbeName } from './workload.ts';

export interface LatencySample {
  /** When the operation began. */
  readonly atMs: number;
  readonly tookMs: number;
}

const maxSamples = 800;

export class Recording {
  readonly leaders: (Leader & { readonly target: LeaderRole; readonly atMs: number })[] = [];
  /** For each probe, the slowest operation of each time slot. The slots widen as the run goes on. */
  readonly latencies: Record<ProbeName, LatencySample[]> = { writes: [], scheduling: [], controllers: [] };
  readonly #clock: Clock;
  readonly #startMs: number;
  #slotMs = 50;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs();
  }

  get elapsedMs(): number {
    return Math.round(this.#clock.monotonicMs() - this.#startMs);
  }

  /** Records each term once, so that a late answer about an earlier leader changes nothing. */
  addLeader(target: LeaderRole, leader: Leader): void {
    if (this.leaders.some((known) => known.target === target && known.term === leader.term)) return;
    this.leaders.push({ ...leader, target, atMs: this.elapsedMs });
  }

  /** Records an operation that has just ended. */
  addLatency(probe: ProbeName, tookMs: number): void {
    while (this.elapsedMs >= maxSamples * this.#slotMs) {
      this.#slotMs *= 2;
      for (const samples of Object.values(this.latencies))
        for (const sample of samples.splice(0)) this.#keepSlowest(samples, sample);
    }
    this.#keepSlowest(this.latencies[probe], { atMs: Math.max(0, this.elapsedMs - tookMs), tookMs });
  }

  #keepSlowest(samples: LatencySample[], sample: LatencySample): void {
    const last = samples.at(-1);
    if (!last || Math.floor(last.atMs / this.#slotMs) < Math.floor(sample.atMs / this.#slotMs)) samples.push(sample);
    else if (sample.tookMs > last.tookMs) samples[samples.length - 1] = sample;
  }
}
