import { env } from 'node:process';
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { skipWithout } from '#tools/programs.js';
import { compareSides } from './custom-resources/compare.ts';
import { startSides } from './custom-resources/sides.ts';

void t.test(
  'random definitions, objects, patches and applies are answered as the real API server answers them',
  { skip: skipWithout('apiextensions-apiserver') },
  async (t) => {
    const sides = await startSides();
    t.teardown(() => sides.stop());
    const [rounds, requests] = (env['ROUNDS'] ?? '8,10').split(',').map(Number);
    const differences = await compareSides(sides, { seed, rounds: rounds ?? 8, requests: requests ?? 10 });
    t.same(differences.slice(0, 5), [], `seed ${seed}: ${differences.length} differences`);
  },
);
