/**
 * Measures the time from spawning three store members in empty directories until all of them serve requests. Flotilla
 * and etcd both run with default settings.
 */
import { spawnMembers } from '../../members.ts';
import type { StoreBenchmark } from '../row.ts';
import { untilServes } from '../serving.ts';
import { inFreshRounds } from '../rounds.ts';

/**
 * The number of starts per requested run. Extra samples are needed because etcd's randomized election timeouts make its
 * startup vary from a quarter of a second to over a second.
 */
const startsPerRun = 3;

export const benchmark: StoreBenchmark = {
  run: ({ runs, say, commands }) =>
    inFreshRounds({
      rows: [{ name: 'ready time of a fresh cluster', unit: 'ms' }],
      runs: runs * startsPerRun,
      say,
      measure: async (scope, side) => {
        const startMs = performance.now();
        const { endpoints } = spawnMembers(scope, commands[side]);
        await Promise.all(endpoints.map(untilServes));
        return { values: [performance.now() - startMs] };
      },
    }),
};
