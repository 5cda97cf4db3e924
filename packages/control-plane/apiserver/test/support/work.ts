/**
 * Measures the work that code does with counts that do not depend on machine load. It counts how often the busiest
 * block of each Flotilla function runs, how many items of long arrays built-in methods and spreads iterate over, and
 * how many bytes are allocated. V8's inspector provides the block counts and the allocations.
 */
import { type HeapProfiler, type Profiler, Session } from 'node:inspector';

/**
 * Counts of the work that code has done, such as how often a piece of code ran. Each key has the type of count and the
 * code location, as in `runs strategic-lists.js keyOf@503`.
 */
export type Work = ReadonlyMap<string, number>;

const longList = 32;
/**
 * The built-in array methods that iterate without calling any JavaScript function, so that coverage cannot see their
 * work. `Symbol.iterator` covers spreads and for-of loops.
 */
const walkingMethods = ['includes', 'indexOf', 'lastIndexOf', 'splice', 'unshift', 'concat', Symbol.iterator] as const;

const session = new Session();
session.connect();
command('Profiler.enable');
command('HeapProfiler.enable');
// Coverage is started once for all measurements, because each start scans the whole heap and discards all optimized
// code. V8 counts a function's blocks only if the function is first called after this point, so a test must import this
// file before the code that it measures.
command('Profiler.startPreciseCoverage', { callCount: true, detailed: true });

/** Sends a command to V8's inspector and returns the result. An in-process inspector session responds synchronously. */
function command(method: string, parameters: object = {}): unknown {
  let answer: unknown;
  session.post(method, parameters, (error, result) => {
    if (error) throw new Error(`${method}: ${error.message}`);
    answer = result;
  });
  return answer;
}

/**
 * Returns true for scripts whose work is counted: Flotilla's own code, and js-yaml because it parses whole request
 * bodies.
 */
function isOurs(url: string): boolean {
  return (url.includes('/packages/') && !url.includes('/dist-test/')) || url.includes('/js-yaml/');
}

function fileOf(url: string): string {
  return url.slice(url.lastIndexOf('/') + 1);
}

function countBlocks(scripts: readonly Profiler.ScriptCoverage[], add: (key: string, count: number) => void): void {
  for (const { url, functions } of scripts.filter((script) => isOurs(script.url))) {
    for (const { functionName, ranges } of functions) {
      // V8's coverage data omits a block that ran as often as its enclosing block, so only a function's highest block
      // count can be compared between two runs.
      const count = ranges.reduce((most, range) => Math.max(most, range.count), 0);
      add(`runs ${fileOf(url)} ${functionName}@${ranges[0]?.startOffset}`, count);
    }
  }
}

function bytesOf({ selfSize, children }: HeapProfiler.SamplingHeapProfileNode): number {
  return children.reduce((sum, child) => sum + bytesOf(child), selfSize);
}

/**
 * Patches the built-in array methods to count the items of the long arrays that they are called on.
 * @returns a function that restores the original methods
 */
function countItems(add: (key: string, count: number) => void): () => void {
  const prototype = Array.prototype as unknown as Record<string | symbol, (...values: unknown[]) => unknown>;
  const originals = walkingMethods.map((name) => [name, prototype[name]] as const);
  for (const [name, original] of originals) {
    Object.defineProperty(prototype, name, {
      configurable: true,
      writable: true,
      value(this: unknown[], ...values: unknown[]) {
        if (this.length >= longList) add(`items ${String(name)} ${callerOf()}`, this.length);
        return original?.apply(this, values);
      },
    });
  }
  return () => {
    for (const [name, value] of originals) {
      Object.defineProperty(prototype, name, { value, configurable: true, writable: true });
    }
  };
}

/**
 * Returns the file and line that called a patched array method. It avoids formatting a whole stack trace with source
 * maps, which would cost more than the work being measured.
 */
function callerOf(): string {
  const { stackTraceLimit, prepareStackTrace } = Error;
  // Four frames are enough: this function, the patched array method, a built-in such as `Array.from`, and that
  // built-in's caller.
  Error.stackTraceLimit = 4;
  Error.prepareStackTrace = (_error, sites) => {
    const site = sites.slice(2).find((one) => one.getFileName());
    return site ? `${fileOf(site.getFileName() ?? '')}:${site.getLineNumber()}` : 'built-in';
  };
  const { stack = '' } = new Error();
  Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  return stack;
}

/** Counts the work that `run` does. No other code may run in this process during the measurement. */
export async function countWork(run: () => unknown): Promise<Work> {
  const work = new Map<string, number>();
  const add = (key: string, count: number): void => void work.set(key, (work.get(key) ?? 0) + count);
  // Taking the coverage resets V8's counters to zero before the measurement.
  command('Profiler.takePreciseCoverage');
  command('HeapProfiler.startSampling', {
    samplingInterval: 4096,
    includeObjectsCollectedByMajorGC: true,
    includeObjectsCollectedByMinorGC: true,
  });
  const stopCounting = countItems(add);
  try {
    await run();
  } finally {
    stopCounting();
    const { profile } = command('HeapProfiler.stopSampling') as HeapProfiler.StopSamplingReturnType;
    add('bytes', bytesOf(profile.head));
    const { result } = command('Profiler.takePreciseCoverage') as Profiler.TakePreciseCoverageReturnType;
    countBlocks(result, add);
  }
  return work;
}

/**
 * Returns the counts that grew more than eightfold from `less` to `more`. The input measured in `more` is four times as
 * large as the input measured in `less`.
 */
export function grownTooMuch(less: Work, more: Work): ReadonlyMap<string, string> {
  // V8 may omit a function that ran only as optimized code. If a function has no count for the smaller input, the
  // highest count of any function is used as its baseline.
  const mostRuns = Math.max(0, ...[...less].filter(([key]) => isRuns(key)).map(([, count]) => count));
  const before = (key: string): number => less.get(key) || (isRuns(key) ? mostRuns : 0);
  return new Map(
    [...more]
      .filter(([key, count]) => count > noticed(key) && count > 8 * before(key))
      .map(([key, count]) => [key, `${less.get(key) ?? 0} → ${count}`]),
  );
}

const isRuns = (key: string): boolean => key.startsWith('runs ');

/**
 * Returns the threshold below which a measured amount of work is ignored, because small amounts vary by chance. Above
 * the threshold, for an input four times as large, linear work grows 4 times, sorting slightly more, and quadratic work
 * 16 times.
 */
function noticed(key: string): number {
  return key === 'bytes' ? 2 ** 20 : 10_000;
}
