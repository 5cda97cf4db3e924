/** Runs a few simulator seeds as a quick check. `seeds.long.test.ts` runs hundreds. */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testSeeds } from './support/run-seeds.ts';

const mustCount = sized({ small: 2, full: 20 });

t.test(`at least ${mustCount} nontrivial simulator runs pass every safety and liveness check`, async (t) => {
  await testSeeds(t, { from: seed, mustCount, threads: 1 });
});
