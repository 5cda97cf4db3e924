/**
 * Measures the first sequential puts after a store has started, which is the performance that a test, a script or a new
 * deployment sees. At that point V8 has not yet optimized the code of Flotilla's members.
 */
import { withScope } from '#support/scope.js';
import { keyAt } from '../load/key-rotation.ts';
import { callLean, connectLean } from '../load/lean-client.ts';
import { paths, putFrame } from '../load/messages.ts';
import { generateValue } from '../load/preload.ts';
import type { StoreBenchmark } from '../row.ts';
import { findLeader, readStoreRevision, startSide } from '../sides.ts';
import { inFreshRounds } from '../rounds.ts';

const puts = 500;
const valueBytes = 256;

export const benchmark: StoreBenchmark = {
  run: ({ runs, say, commands }) =>
    inFreshRounds({
      rows: [{ name: 'first 500 puts after a start', unit: 'puts/s' }],
      runs,
      say,
      measure: (_, name) =>
        withScope(async (scope) => {
          const side = await startSide(scope, name, commands);
          const { endpoint } = await findLeader(side);
          const before = await readStoreRevision(side);
          const connection = await connectLean(endpoint);
          scope.teardown(() => connection.close());
          const value = generateValue(valueBytes);
          const startMs = performance.now();
          for (let i = 0; i < puts; i++) await callLean(connection, paths.put, putFrame({ key: keyAt(i), value }));
          const seconds = (performance.now() - startMs) / 1000;
          if ((await readStoreRevision(side)) - before !== puts) throw new Error('not every put took effect');
          return { values: [puts / seconds] };
        }),
    }),
};
