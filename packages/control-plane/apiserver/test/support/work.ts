/**
 * Counts what code does, in numbers that no other load of the machine changes: how often each of our functions runs its busiest block,
 * the items of long lists that built-in methods and spreads walk, and the bytes that are allocated. V8's inspector counts the first and
 * the last.
 */
import { type HeapProfiler, type Profiler, Session } from 'node:inspector';

/** Counts by what is counted and where, such as `runs strategic-lists.js keyOf@503`. */
export type Work = ReadonlyMap<string, number>;

const longList = 32;
/** Walk a list without running any code of ours. `Symbol.iterator` stands for spreads and loops. */
const walkingMethods = ['includes', 'indexOf', 'lastIndexOf', 'splice', 'unshift', 'concat', Symbol.iterator] as const;

const session = new Session();
session.connect();
command('Profiler.enable');
command('HeapProfiler.enable');
// Once for all measurements: each start walks the whole heap and throws all optimised code away. V8 counts the blocks of a function only
// if its first call comes later, so a test imports this file ahead of the code that it measures.
command('Profiler.startPreciseCoverage', { callCount: true, detailed: true });

/** The inspector of this process answers at once. */
function command(method: string, parameters: object = {}): unknown {
  let answer: unknown;
  session.post(method, parameters, (error, result) => {
    if (error) throw new Error(`${method}: ${error.message}`);
    answer = result;
  });
  return answer;
}

/** The reader of YAML gets whole bodies, and so counts as ours. */
function isOurs(url: string): boolean {
  return (url.includes('/packages/') && !url.includes('/dist-test/')) || url.includes('/js-yaml/');
}

function fileOf(url: string): string {
  return url.slice(url.lastIndexOf('/') + 1);
}

function countBlocks(scripts: readonly Profiler.ScriptCoverage[], add: (key: string, count: number) => void): void {
  for (const { url, functions } of scripts.filter((script) => isOurs(script.url))) {
    for (const { functionName, ranges } of functions) {
      // V8 leaves out a block that ran as often as the one around it, so only the busiest block is comparable between two runs.
      const count = ranges.reduce((most, range) => Math.max(most, range.count), 0);
      add(`runs ${fileOf(url)} ${functionName}@${ranges[0]?.startOffset}`, count);
    }
  }
}

function bytesOf({ selfSize, children }: HeapProfiler.SamplingHeapProfileNode): number {
  return children.reduce((sum, child) => sum + bytesOf(child), selfSize);
}

/** @returns what ends the counting. */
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

/** The place that called a walking method. The text of a whole stack, with its source maps, would cost more than the work that is counted. */
function callerOf(): string {
  const { stackTraceLimit, prepareStackTrace } = Error;
  // This function, the counting method, a built-in such as `Array.from`, and its caller.
  Error.stackTraceLimit = 4;
  Error.prepareStackTrace = (_error, sites) => {
    const site = sites.slice(2).find((one) => one.getFileName());
    return site ? `${fileOf(site.getFileName() ?? '')}:${site.getLineNumber()}` : 'built-in';
  };
  const { stack = '' } = new Error();
  Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  return stack;
}

/** Counts the work of `run`. Nothing else of this process may run meanwhile. */
export async function countWork(run: () => unknown): Promise<Work> {
  const work = new Map<string, number>();
  const add = (key: string, count: number): void => void work.set(key, (work.get(key) ?? 0) + count);
  // Taking the counts sets them back to zero.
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

/** The counts that have grown clearly more than the input, which is four times as large for `more` as for `less`. */
export function grownTooMuch(less: Work, more: Work): ReadonlyMap<string, string> {
  // V8 may leave out a function that ran only as optimized code. Such a function is compared with the busiest one.
  const mostRuns = Math.max(0, ...[...less].filter(([key]) => isRuns(key)).map(([, count]) => count));
  const before = (key: string): number => less.get(key) || (isRuns(key) ? mostRuns : 0);
  return new Map(
    [...more]
      .filter(([key, count]) => count > noticed(key) && count > 8 * before(key))
      .map(([key, count]) => [key, `${less.get(key) ?? 0} → ${count}`]),
  );
}

const isRuns = (key: string): boolean => key.startsWith('runs ');

/** Less may grow by chance. Linear work then grows 4 times, sorting a little more, quadratic work 16 times. */
function noticed(key: string): number {
  return key === 'bytes' ? 2 ** 20 : 10_000;
}
