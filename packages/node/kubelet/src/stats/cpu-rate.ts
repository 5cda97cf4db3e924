/**
 * The rate of a counter of processor time. It is measured over at least a few seconds, so that a short burst does not
 * dominate. A younger counter is measured from its start.
 */

/** One sample of a counter. */
export interface CpuReading {
  readonly atMs: number;
  readonly totalNs: bigint;
}

export interface CpuRate {
  /** CPU usage in nanocores. */
  readonly nanoCores: number;
  readonly windowMs: number;
}

const windowMinMs = 5_000;
/** Processor time is counted in steps of 10 ms: a rate over less than this says nothing. */
const windowOfYoungMinMs = 1_000;

export class CpuRates {
  /** Oldest first. All but the first are younger than the shortest window. */
  readonly #readings = new Map<string, CpuReading[]>();
  readonly #sinceMs: number;

  /** @param sinceMs counters that started after this time are known from their start */
  constructor(sinceMs: number) {
    this.#sinceMs = sinceMs;
  }

  /** Adds a reading; undefined while the rate is not known. @param startedAtMs when the counter was 0 */
  rateOf(key: string, now: CpuReading, startedAtMs: number): CpuRate | undefined {
    const fromStart = startedAtMs >= this.#sinceMs ? [{ atMs: startedAtMs, totalNs: 0n }] : [];
    const known = this.#readings.get(key) ?? fromStart;
    const wasClockSetBack = (known.at(-1)?.atMs ?? 0) > now.atMs + windowOfYoungMinMs;
    const readings = wasClockSetBack ? [] : known;
    const isOldEnough = ({ atMs }: CpuReading): boolean => now.atMs - atMs >= windowMinMs;
    while (readings[1] && isOldEnough(readings[1])) readings.shift();
    const [base] = readings;
    this.#readings.set(key, [...readings, now]);
    if (!base || now.atMs - base.atMs < windowOfYoungMinMs) return undefined;
    const windowMs = now.atMs - base.atMs;
    // The total can go down: the time of a process is lost if its parent did not wait for it.
    const usedNs = Math.max(0, Number(now.totalNs - base.totalNs));
    return { nanoCores: Math.round((usedNs * 1_000) / windowMs), windowMs };
  }

  /** Forgets all counters but these. */
  keep(keys: ReadonlySet<string>): void {
    for (const key of this.#readings.keys()) if (!keys.has(key)) this.#readings.delete(key);
  }
}
