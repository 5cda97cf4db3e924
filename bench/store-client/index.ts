/**
 * Compares `connect()` of `flotilla/store` with the npm package `etcd3`, both with their defaults, on one store member.
 * The clients alternate, and each run has a new process (`workloads.ts`).
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { withScope } from '#support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { flotillaStore, startMembers } from '../members.ts';
import { Samples } from '../samples.ts';

const program = fileURLToPath(new URL('./workloads.js', import.meta.url));
const sides = ['flotilla', 'etcd3'] as const;
const goal = { of: 'ratio', is: 'at least', bound: 1 } as const;

export const benchmark: Benchmark = {
  runs: 5,
  run: ({ runs, scale = 1, say }) =>
    withScope(async (scope) => {
      const { endpoints } = await startMembers(scope, flotillaStore(), 1);
      const samples = new Samples();
      for (let round = 0; round < runs; round++) {
        for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
          const { stdout } = await promisify(execFile)(process.execPath, [program, side, String(scale), ...endpoints]);
          for (const [name, rate] of Object.entries(JSON.parse(stdout) as Record<string, number>)) {
            samples.add(
              { name: `store client: ${name}`, side, unit: '/s', ...(side === 'flotilla' && { goal }) },
              rate,
            );
          }
          say(`round ${round + 1}: ${side}`);
        }
      }
      return samples.rows();
    }),
};
