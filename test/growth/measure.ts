/**
 * Compares the CPU time of some work for N and for 8 N items. Linear work grows 8 times, quadratic work 64 times, and the limit is 20.
 *
 * A busy machine must not fail a test, so:
 * - the time is this process's CPU time, and the least of several runs;
 * - a time below a floor proves nothing;
 * - a first result is only a suspicion. Growth is reported when it shows again at a larger size, where quadratic work stands out more.
 */

/** Does the work once. It may return the size of its output in bytes, which may not grow faster either. */
export type Work = () => unknown;

export interface GrowthOptions {
  /** N of the first comparison. A suspicion doubles it. */
  readonly size: number;
  /** The largest 8 N that `prepare` can take. Default: 64 times `size`. */
  readonly maxSize?: number;
  /** Builds the input, which is not measured. The work runs several times, and must do the same each time. */
  prepare(size: number): Work | Promise<Work>;
  /** Returns the CPU time in milliseconds. Default: that of this process. */
  readonly cpuMs?: () => number;
}

const factor = 8;
const growthMax = 20;
/** Work that is partly quadratic grows a little more than linear work at a small size, and much more at a larger one. */
const suspectGrowth = 11;
/** Compilation and garbage collection can take this long. */
const floorMs = 10;
const floorBytes = 256 * 1024;
const runsMax = 4;

export function processCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

interface Cost {
  readonly ms: number;
  readonly bytes: number;
}

/** Returns a description of the excess, such as `100 items take 3.0 ms, 800 take 190.2 ms`, or undefined if the work grows about linearly. */
export async function findExcessGrowth(options: GrowthOptions): Promise<string | undefined> {
  const { size: firstSize, maxSize = 64 * firstSize } = options;
  let wasSuspected = false;
  for (let size = firstSize; ;) {
    const [small, large] = await compare(options, size, wasSuspected);
    if (large.bytes > floorBytes && large.bytes > growthMax * small.bytes) {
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

/** Noise only adds time, so the large work is repeated for as long as it looks too slow. */
async function compare(options: GrowthOptions, size: number, isThorough: boolean): Promise<readonly [Cost, Cost]> {
  const { cpuMs = processCpuMs } = options;
  const run = async (work: Work, best?: Cost): Promise<Cost> => {
    const startMs = cpuMs();
    const output = await work();
    return { ms: Math.min(cpuMs() - startMs, best?.ms ?? Infinity), bytes: typeof output === 'number' ? output : 0 };
  };
  const [smallWork, largeWork] = [await options.prepare(size), await options.prepare(factor * size)];
  let small = await run(smallWork);
  let large = await run(largeWork);
  // By now the code is compiled, which would have made the small work look slow.
  small = await run(smallWork, small);
  for (let runs = 1; runs < (isThorough ? runsMax : 2) && exceeds(small, large, suspectGrowth); runs++) {
    large = await run(largeWork, large);
    small = await run(smallWork, small);
  }
  return [small, large];
}
