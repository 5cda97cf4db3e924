import fc from 'fast-check';
import t from 'tap';
import { history, replay } from './support/slow/histories.ts';

t.test('the fast scheduler chooses as a slow and obvious one does', (t) => {
  fc.assert(
    fc.property(history(12), (one) => void replay(one)),
    { numRuns: 300 },
  );
  t.end();
});
