/** Random histories for each subject. `SEED` chooses other ones. */
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testHistories } from './support/histories/test-histories.ts';

t.test('short histories', async (t) =>
  testHistories(t, { histories: sized({ small: 10, full: 100 }), steps: 3, threads: 1 }),
);
t.test('long histories', async (t) =>
  testHistories(t, {
    histories: Number(process.env['HISTORIES'] ?? sized({ small: 6, full: 2000 })),
    steps: 12,
    threads: sized({ small: 1, full: 2 }),
  }),
);
