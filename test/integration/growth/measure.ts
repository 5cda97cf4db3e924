/**
 * Detects superlinear work by comparing its CPU time for N and for 8 N items. Linear work takes 8 times as long and
 * quadratic work 64 times. The limit is 20 times.
 *
 * Three rules keep a busy machine from failing a test:
 * - The time is this process's CPU time, and the minimum of several runs is used.
 * - Times below a fixed floor are ignored.
 * - One bad result only raises a suspicion. Growth is reported only if it appears again at a larger size, where
 *   quadratic work stands out more.
 */

/**
 * A function that performs the measured work once. It may return the size of its output in bytes, which must also grow
 * about linearly.
 */
export type Work = () => unknown;

export interface GrowthOptions {
  /** The number of items (N) in the first comparison. It is doubled after each suspicious result. */
  readonly size: number;
  /** The largest size that may be passed to `prepare`. Default: 64 times `size`. */
  readonly maxSize?: number;
  /**
   * Builds the input for a size, and returns the work to measure. Building is not measured. The work is run several
   * times, and must do the same each time.
   */
  prepare(size: number): Work | Promise<Work>;
  /** Returns the CPU time used so far, in milliseconds. Default: the CPU time of this process. */
  readonly cpuMs?: () => number;
}

const factor = 8;
const growthMax = 20;
/**
 * If an input that is 8 times larger increases the time by more than this factor, the measurement is repeated at a
 * larger size. With small inputs, partly quadratic work exceeds the linear factor of 8 only slightly.
 */
const suspectGrowth = 11;
/**
 * Times up to this many milliseconds never count as excessive, because JIT compilation or a garbage collection can take
 * that long.
 */
const floorMs = 10;
const floorBytes = 256 * 1024;
const runsMax = 4;

export function processCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

interface Cost {
  readonly ms: number;
  /** Undefined if the work returned no size, for example because a request was rejected. */
  readonly bytes: number | undefined;
}

/**
 * Measures how the work grows with its size. Returns undefined if it grows about linearly, and otherwise a description
 * such as `100 items take 3.0 ms, 800 take 190.2 ms`.
 */
export async function findExcessGrowth(options: GrowthOptions): Promise<string | undefined> {
  const { size: firstSize, maxSize = 64 * firstSize } = options;
  let wasSuspected = false;
  for (let size = firstSize; ;) {
    const [small, large] = await compare(options, size, wasSuspected);
    if (small.bytes !== undefined && (large.bytes ?? 0) > Math.max(floorBytes, growthMax * small.bytes)) {
      return `${size} items give ${small.bytes} bytes, ${factor * size} give ${large.bytes} bytes`;
    }
    if (!exceeds(small, large, suspectGrowth)) return undefined;
    const isExcessive = exceeds(small, large, growthMax);
    if (wasSuspected && isExcessive) {
      return `${size} items take ${small.ms.toFixed(1)} ms, ${factor * size} take ${large.ms.toFixed(1)} ms`;
    }
    if (2 * factor * size <= maxSize) size *= 2;
    else if (!isExcessive) return undefined;
    wasSuspected = true;
  }
}

function exceeds(small: Cost, large: Cost, growth: number): boolean {
  return large.ms > floorMs && large.ms > growth * small.ms;
}

/**
 * Returns the cost of the work at `size` and at 8 times that size. Noise can only add time. So if the larger size looks
 * too slow, both sizes are rerun a few times, and the fastest run of each counts.
 */
async function compare(options: GrowthOptions, size: number, isThorough: boolean): Promise<readonly [Cost, Cost]> {
  const { cpuMs = processCpuMs } = options;
  const run = async (work: Work, best?: Cost): Promise<Cost> => {
    const startMs = cpuMs();
    const output = await work();
    return {
      ms: Math.min(cpuMs() - startMs, best?.ms ?? Infinity),
      bytes: typeof output === 'number' ? output : undefined,
    };
  };
  const [smallWork, largeWork] = [await options.prepare(size), await options.prepare(factor * size)];
  let small = await run(smallWork);
  let large = await run(largeWork);
  // Run the small work again, because its first run included JIT compilation and so looked too slow.
  small = await run(smallWork, small);
  for (let runs = 1; runs < (isThorough ? runsMax : 2) && exceeds(small, large, suspectGrowth); runs++) {
    large = await run(largeWork, large);
    small = await run(smallWork, small);
  }
  return [small, large];
}
