import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testSeeds } from './support/run-seeds.ts';

t.test('20 seeds that count keep every promise; seeds.long.test.ts runs hundreds', async (t) => {
  await testSeeds(t, { from: seed, mustCount: 20, threads: 1 });
});
