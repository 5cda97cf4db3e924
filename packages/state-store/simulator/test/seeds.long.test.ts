import { fullSizeOnly, seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testSeeds } from './support/run-seeds.ts';

const { mustCount, threads } = sized({ small: { mustCount: 1, threads: 1 }, full: { mustCount: 300, threads: 2 } });

t.test(`${mustCount} more seeds that count keep every promise`, async (t) => {
  await testSeeds(t, { from: seed + 1000, mustCount, threads });
});

// Some marks are rare: it takes hundreds of seeds to reach them all, and fresh ones could miss one by chance.
t.test('the first 300 seeds keep every promise, and reach every mark', fullSizeOnly, async (t) => {
  const marks = await testSeeds(t, { from: 1, mustCount, threads });
  t.same(marks.missed, []);
});
