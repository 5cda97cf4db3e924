/** Seeds as a test: each must keep every promise, and almost all must count. */
import { Marks, type RunReport, runSeeds, seedsFrom } from '@flotilla/simulator';
import type { Test } from 'tap';

/** In few seeds of a thousand too little happens for them to count (`RunReport.counts`): so many more are run. */
const spare = 0.03;

/** Runs the seeds in one thread of the farm: tap follows every promise of its own thread, which makes a run several times dearer there. */
export async function runSeedsInThread(seeds: readonly number[]): Promise<readonly RunReport[]> {
  const reports: RunReport[] = [];
  await runSeeds({ seeds, threads: 1, onReport: (report) => reports.push(report) });
  return reports;
}

/** Each thread optimises the code anew, which costs as much as a dozen seeds. */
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
