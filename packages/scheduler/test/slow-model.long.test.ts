import fc from 'fast-check';
import t from 'tap';
import { history, replay } from './support/slow/histories.ts';

t.test('the fast scheduler chooses as a slow one does in 100,000 cases', (t) => {
  let decisions = 0;
  const agrees = fc.property(history(20), (one) => void (decisions += replay(one)));
  // A history schedules some seven pods.
  for (let seed = 1; seed <= 40 && decisions < 100_000; seed++) fc.assert(agrees, { numRuns: 500, seed });
  t.ok(decisions >= 100_000, `${decisions} decisions`);
  t.end();
});
