/**
 * Helpers that run simulator seeds in a test. Every seed must pass all checks, and almost all must have enough activity
 * to be a meaningful test.
 */
import { Marks, type RunReport, runSeeds, seedsFrom } from '@flotilla/simulator';
import type { Test } from 'tap';

/**
 * The fraction of extra seeds to run, because a few seeds per thousand have too little activity to count
 * (`RunReport.counts`).
 */
const spare = 0.03;

/** Runs the seeds on one worker thread and returns their reports. */
export async function runSeedsInThread(seeds: readonly number[]): Promise<readonly RunReport[]> {
  const reports: RunReport[] = [];
  await runSeeds({ seeds, threads: 1, onReport: (report) => reports.push(report) });
  return reports;
}

/**
 * Runs seeds starting at `from`, and fails the test on a violation or if fewer than `mustCount` seeds had enough
 * activity to be meaningful. Returns how often each situation of interest was reached. Keep `threads` low for short
 * runs, because each extra thread must warm up the JIT compiler again, which costs as much as a dozen seeds.
 */
export async function testSeeds(
  t: Test,
  { from, mustCount, threads }: { readonly from: number; readonly mustCount: number; readonly threads: number },
): Promise<Marks> {
  const marks = new Marks();
  const seeds = Math.ceil(mustCount * (1 + spare));
  let counted = 0;
  await runSeeds({
    seeds: seedsFrom(from, seeds),
    threads,
    onReport({ seed, violation, counts, marks: reached }) {
      if (violation !== undefined) t.fail(`seed ${seed}: ${violation}; replay: make sim SEEDS=1 FROM=${seed}`);
      if (counts) counted++;
      marks.add(reached);
    },
  });
  t.ok(counted >= mustCount, `in ${counted} of ${seeds} enough happened`);
  return marks;
}
