/**
 * Computes CPU usage rates from cumulative CPU time counters. A rate is measured over at least a few seconds, so that a
 * short burst does not dominate. If the counter started more recently than that, the rate is measured from its start.
 */

/** One sample of a cumulative CPU time counter. */
interface CpuReading {
  readonly atMs: number;
  readonly totalNs: bigint;
}

export interface CpuRate {
  /** CPU usage in nanocores. */
  readonly nanoCores: number;
  readonly windowMs: number;
}

const windowMinMs = 5_000;
/**
 * The shortest window over which a rate is reported at all. CPU time is counted in steps of 10 ms, so a shorter window
 * would be too imprecise.
 */
const windowOfYoungMinMs = 1_000;

export class CpuRates {
  /** The recent readings of each counter, oldest first. All except the first are more recent than `windowMinMs`. */
  readonly #readings = new Map<string, CpuReading[]>();
  readonly #sinceMs: number;

  /**
   * Creates an empty tracker.
   * @param sinceMs when tracking began. For a counter that starts after this time, the value 0 at its start counts as
   *   the first reading.
   */
  constructor(sinceMs: number) {
    this.#sinceMs = sinceMs;
  }

  /**
   * Adds a reading of a counter, and returns the counter's rate. Returns undefined if there is not enough data yet.
   * @param startedAtMs the time at which the counter was 0
   */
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
    // Clamp at 0, because the total can decrease: the CPU time of an exited process is lost if its parent did not wait
    // for it.
    const usedNs = Math.max(0, Number(now.totalNs - base.totalNs));
    return { nanoCores: Math.round((usedNs * 1_000) / windowMs), windowMs };
  }

  /** Drops the readings of all counters except those with the given keys. */
  keep(keys: ReadonlySet<string>): void {
    for (const key of this.#readings.keys()) if (!keys.has(key)) this.#readings.delete(key);
  }
}
