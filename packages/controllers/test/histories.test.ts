import t from 'tap';
import { allControllers } from '../dist/all-controllers.js';
import { subjects } from './support/histories/subjects.ts';
import { testHistories } from './support/histories/test-histories.ts';

t.test('every controller runs in the histories of some subject', async (t) => {
  const covered = new Set(subjects.flatMap(({ controllers }) => controllers));
  const others = allControllers.map(({ name }) => name).filter((name) => !covered.has(name));
  t.same(others, []);
});

testHistories(t, { histories: 100, steps: 3, threads: 1 });
