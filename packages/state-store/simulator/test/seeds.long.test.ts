/**
 * Runs many simulator seeds, and checks that none violates a property and that together they reach every coverage mark
 * (a situation that the simulation is meant to exercise).
 */
import { fullSizeOnly, seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testSeeds } from './support/run-seeds.ts';

const { mustCount, threads } = sized({ small: { mustCount: 1, threads: 1 }, full: { mustCount: 300, threads: 2 } });

t.test(
  `at least ${mustCount} nontrivial simulator runs pass every safety and liveness check, using seeds that the quick test does not use`,
  async (t) => {
    await testSeeds(t, { from: seed + 1000, mustCount, threads });
  },
);

// This test uses fixed seeds, because some of the situations that the runs must reach (coverage marks) are so rare that
// a few hundred fresh seeds could miss one by chance.
t.test(
  'the first 300 simulator seeds pass every check, and together reach every situation that the simulator is meant to cover',
  fullSizeOnly,
  async (t) => {
    const marks = await testSeeds(t, { from: 1, mustCount, threads });
    t.same(marks.missed, []);
  },
);
