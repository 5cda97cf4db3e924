import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testSeeds } from './support/run-seeds.ts';

const mustCount = sized({ small: 2, full: 20 });

t.test(`${mustCount} seeds that count keep every promise; seeds.long.test.ts runs hundreds`, async (t) => {
  await testSeeds(t, { from: seed, mustCount, threads: 1 });
});
