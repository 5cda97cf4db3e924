import t from 'tap';
import { testSeeds } from './support/run-seeds.ts';

t.test('300 seeds that count keep every promise', async (t) => {
  const marks = await testSeeds(t, { mustCount: 300, threads: 2 });
  t.same(marks.missed, [], 'between them they came to every mark');
});
