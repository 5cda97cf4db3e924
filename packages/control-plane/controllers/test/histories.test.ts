import t from 'tap';
import { allControllers } from '../dist/all-controllers.js';
import { subjects } from './support/histories/subjects.ts';

t.test('every controller runs in the histories of some subject; histories.long.test.ts runs them', async (t) => {
  const covered = new Set(subjects.flatMap(({ controllers }) => controllers));
  const others = allControllers.map(({ name }) => name).filter((name) => !covered.has(name));
  t.same(others, []);
});
