/**
 * Compares the scheduler's decisions with those of a simple reference model on a large number of random cluster
 * histories.
 */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';
import t from 'tap';
import { history, replay } from './support/slow/histories.ts';

const cases = sized({ small: 10_000, full: 100_000 });

t.test(`the scheduler agrees with the simple reference model in ${cases} random scheduling decisions`, (t) => {
  let decisions = 0;
  const agrees = fc.property(history(20), (one) => void (decisions += replay(one)));
  // Each random history schedules about seven pods, so run batches of histories until there are enough decisions.
  for (let round = 0; round < 40 && decisions < cases; round++) fc.assert(agrees, { numRuns: 500, seed: seed + round });
  t.ok(decisions >= cases, `${decisions} decisions`);
  t.end();
});
