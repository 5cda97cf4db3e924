import { seed, sized } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';
import t from 'tap';
import { history, replay } from './support/slow/histories.ts';

const cases = sized({ small: 10_000, full: 100_000 });

t.test(`the fast scheduler chooses as a slow one does in ${cases} cases`, (t) => {
  let decisions = 0;
  const agrees = fc.property(history(20), (one) => void (decisions += replay(one)));
  // A history schedules some seven pods.
  for (let round = 0; round < 40 && decisions < cases; round++) fc.assert(agrees, { numRuns: 500, seed: seed + round });
  t.ok(decisions >= cases, `${decisions} decisions`);
  t.end();
});
