/** Checks that the randomized history tests in `histories.long.test.ts` cover every controller. */
import t from 'tap';
import { allControllers } from '../dist/all-controllers.js';
import { subjects } from './support/histories/subjects.ts';

t.test('every controller is exercised by at least one of the randomized tests in histories.long.test.ts', async (t) => {
  const covered = new Set(subjects.flatMap(({ controllers }) => controllers));
  const others = allControllers.map(({ name }) => name).filter((name) => !covered.has(name));
  t.same(others, []);
});
