/**
 * Compares the scheduler's decisions with those of a simple reference model on a few hundred random cluster histories.
 */
import fc from 'fast-check';
import t from 'tap';
import { history, replay } from './support/slow/histories.ts';

t.test('the scheduler chooses the same nodes as the simple reference model in random clusters', (t) => {
  fc.assert(
    fc.property(history(12), (one) => void replay(one)),
    { numRuns: 300 },
  );
  t.end();
});
