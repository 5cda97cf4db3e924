/**
 * Flotilla's controllers and scheduler beside those of Kubernetes. The small size runs the fixed histories. At full size `HISTORIES` sets
 * the number of random ones.
 */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { controlPlaneMissing } from '../../control-plane/control-plane.ts';
import { cases } from './cases.ts';
import { compareHistories } from './compare.ts';
import { startPlanes } from './planes.ts';
import { randomHistory } from './subjects.ts';

const count = sized({ small: 0, full: Number(process.env['HISTORIES'] ?? 110) });

t.test('both control planes come to the same state', { skip: controlPlaneMissing() }, async (t) => {
  const histories = [...cases, ...Array.from({ length: count }, (_, i) => randomHistory(seed + i))];
  const verdicts = await compareHistories(await startPlanes(t), histories, { concurrency: 25 });
  for (const { history, agrees, mismatches } of verdicts) {
    t.ok(agrees, history, { mismatch: mismatches.at(-1) });
    if (!agrees) continue;
    for (const { differences } of mismatches) t.comment(`${history} differed in one run: ${differences.join('; ')}`);
  }
});
