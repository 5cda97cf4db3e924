/**
 * Compares Flotilla's controllers and scheduler with those of Kubernetes, by running the same histories (sequences of
 * steps) on both. A small test run has only the fixed histories. In a full run, the environment variable
 * `HISTORIES` sets the number of random histories.
 */
import { fullSizeOnly, seed } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../support/programs.ts';
import { type Observation, createTally, readPatterns } from '../accepted.ts';
import { cases } from './cases.ts';
import { compareHistories } from './compare.ts';
import { startPlanes } from './planes.ts';
import { type History, randomHistory } from './subjects.ts';

const count = Number(process.env['HISTORIES'] ?? 110);

t.test(
  "Flotilla's control plane reaches the same state as that of Kubernetes after the same steps",
  { skip: controlPlaneMissing() || skipWithout('upstream') },
  async (t) => {
    const planes = await startPlanes(t);
    const tally = createTally(readPatterns('Accepted differences in histories'));
    const accept = (observation: Observation, history: History): boolean =>
      tally.accept(observation, cases.includes(history) ? 'witness' : { case: history.name, step: 0 });
    async function compare(t: Test, histories: readonly History[]): Promise<void> {
      const verdicts = await compareHistories(planes, histories, { accept, concurrency: 25 });
      for (const { history, agrees, mismatches } of verdicts) {
        t.ok(agrees, history, { mismatch: mismatches.at(-1) });
        if (!agrees) continue;
        for (const { differences } of mismatches)
          t.comment(`${history} differed in one run: ${differences.join('; ')}`);
      }
    }
    await t.test(
      'Flotilla and Kubernetes reach the same state after each step of hand-written sequences of operations',
      async (t) => {
        await compare(t, cases);
        t.same(tally.describeUnwitnessed(), [], 'every accepted difference still exists');
      },
    );
    await t.test(
      'Flotilla and Kubernetes reach the same state after each step of random sequences of operations',
      fullSizeOnly,
      async (t) => {
        const histories = Array.from({ length: count }, (_, i) => randomHistory(seed + i));
        await compare(t, histories);
        t.same(tally.describeExcesses(count), [], 'no accepted difference exceeds its share');
      },
    );
  },
);
