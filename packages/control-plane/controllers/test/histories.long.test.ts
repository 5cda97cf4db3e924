/**
 * Runs the controllers against randomly generated sequences of operations and faults ("histories"), for each test
 * subject. Set `SEED` to get different histories.
 */
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testHistories } from './support/histories/test-histories.ts';

t.test(
  'the controllers behave correctly under short random sequences of API operations and injected faults',
  async (t) => testHistories(t, { histories: sized({ small: 10, full: 100 }), steps: 3, threads: 1 }),
);
t.test(
  'the controllers behave correctly under long random sequences of API operations and injected faults',
  async (t) =>
    testHistories(t, {
      histories: Number(process.env['HISTORIES'] ?? sized({ small: 6, full: 2000 })),
      steps: 12,
      threads: sized({ small: 1, full: 2 }),
    }),
);
