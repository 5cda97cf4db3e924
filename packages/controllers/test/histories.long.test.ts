/** Random histories for each subject. `SEED` chooses other ones. */
import t from 'tap';
import { testHistories } from './support/histories/test-histories.ts';

t.test('short histories', async (t) => testHistories(t, { histories: 100, steps: 3, threads: 1 }));
t.test('long histories', async (t) =>
  testHistories(t, { histories: Number(process.env['HISTORIES'] ?? 2000), steps: 12, threads: 2 }),
);
