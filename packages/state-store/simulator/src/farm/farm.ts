/**
 * Runs many simulator seeds in parallel on worker threads. A run depends only on its seed, so the reports are the same
 * for any number of threads.
 */
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import type { Operator, RunReport } from '../plan/run-report.ts';

interface FarmOptions {
  readonly seeds: readonly number[];
  /** Default: careful. */
  readonly operator?: Operator;
  /** The number of worker threads. Default: one per CPU. */
  readonly threads?: number;
  /** Called with the report of each seed, in the order of `seeds`. */
  readonly onReport: (report: RunReport) => void;
}

/**
 * The heap limits of a worker thread. The young generation is large, because a run creates many short-lived objects.
 */
const resourceLimits = { maxYoungGenerationSizeMb: 96 };

/**
 * Runs the given seeds on worker threads. A seed that is listed twice runs twice.
 * @throws the uncaught error of a worker thread, if one crashes
 */
export async function runSeeds({
  seeds,
  operator = 'careful',
  threads = availableParallelism(),
  onReport,
}: FarmOptions): Promise<void> {
  const left = [...seeds.entries()];
  const early = new Map<number, RunReport>();
  let told = 0;
  const tell = (place: number, report: RunReport): void => {
    early.set(place, report);
    for (let due = early.get(told); due; due = early.get(told)) {
      early.delete(told++);
      onReport(due);
    }
  };
  const runThread = async (): Promise<void> => {
    const thread = startThread(operator);
    try {
      for (let next = left.shift(); next; next = left.shift()) tell(next[0], await thread.run(next[1]));
    } finally {
      await thread.close();
    }
  };
  await Promise.all(Array.from({ length: Math.min(threads, seeds.length) }, runThread));
}

function startThread(operator: Operator): { run(seed: number): Promise<RunReport>; close(): Promise<unknown> } {
  // The empty `execArgv` turns source maps off. The worker does not need them, because it does not capture stack
  // traces.
  const worker = new Worker(new URL('worker.js', import.meta.url), { resourceLimits, execArgv: [] });
  const ended = new AbortController();
  worker.on('exit', (code) => ended.abort(`a worker thread exited unexpectedly with ${code}`));
  return {
    async run(seed) {
      worker.postMessage({ seed, operator }, []);
      const [report] = (await once(worker, 'message', { signal: ended.signal })) as [RunReport];
      return report;
    },
    close: () => worker.terminate(),
  };
}

/** Returns `count` consecutive seeds, starting at `from`. */
export function seedsFrom(from: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => from + i);
}
