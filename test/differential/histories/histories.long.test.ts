/**
 * Flotilla's controllers and scheduler beside those of Kubernetes. The small size runs the fixed histories. At full size `HISTORIES` sets
 * the number of random ones.
 */
import { fullSizeOnly, seed } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { controlPlaneMissing } from '../../control-plane/control-plane.ts';
import { cases } from './cases.ts';
import { compareHistories } from './compare.ts';
import { startPlanes } from './planes.ts';
import { randomHistory } from './subjects.ts';

const count = Number(process.env['HISTORIES'] ?? 110);

t.test('both control planes come to the same state', { skip: controlPlaneMissing() }, async (t) => {
  const planes = await startPlanes(t);
  async function compare(t: Test, histories: Parameters<typeof compareHistories>[1]): Promise<void> {
    const verdicts = await compareHistories(planes, histories, { concurrency: 25 });
    for (const { history, agrees, mismatches } of verdicts) {
      t.ok(agrees, history, { mismatch: mismatches.at(-1) });
      if (!agrees) continue;
      for (const { differences } of mismatches) t.comment(`${history} differed in one run: ${differences.join('; ')}`);
    }
  }
  await t.test('after the fixed histories', (t) => compare(t, cases));
  await t.test('after random histories', fullSizeOnly, (t) =>
    compare(
      t,
      Array.from({ length: count }, (_, i) => randomHistory(seed + i)),
    ),
  );
});
