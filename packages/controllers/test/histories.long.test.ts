import t from 'tap';
import { testHistories } from './support/histories/test-histories.ts';

// `SEED` chooses other histories.
testHistories(t, { histories: Number(process.env['HISTORIES'] ?? 2000), steps: 12, threads: 2 });
