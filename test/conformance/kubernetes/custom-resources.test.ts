/**
 * A differential test of custom resources: Flotilla's API server and the real `apiextensions-apiserver` receive the
 * same random requests, and must respond alike.
 */
import { env } from 'node:process';
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { skipWithout } from '#support/programs.js';
import { compareSides } from './custom-resources/compare.ts';
import { startSides } from './custom-resources/sides.ts';

void t.test(
  'the API server responds like the real apiextensions-apiserver to random CRDs and to writes of their objects',
  { skip: skipWithout('apiextensions-apiserver') },
  async (t) => {
    const sides = await startSides();
    t.teardown(() => sides.stop());
    const [rounds, requests] = (env['ROUNDS'] ?? '8,10').split(',').map(Number);
    const differences = await compareSides(sides, { seed, rounds: rounds ?? 8, requests: requests ?? 10 });
    t.same(differences.slice(0, 5), [], `seed ${seed}: ${differences.length} differences`);
  },
);
