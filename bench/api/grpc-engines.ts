/**
 * Compares the client-side cost of the built-in gRPC engine with that of `@grpc/grpc-js`. `flotilla/client` reads one
 * ConfigMap from a real API server over TLS, alternating between the engines, with a new process (`grpc-client.ts`) for
 * each run. The reported ratio is the built-in engine's result divided by that of grpc-js.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { longTimeouts, smallCluster, startCluster } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { Samples } from '../samples.ts';
import type { Figure } from './grpc-client.ts';

const clientProgram = fileURLToPath(new URL('./grpc-client.js', import.meta.url));

const sides = [
  { side: 'flotilla', engine: 'builtin' },
  { side: 'grpc-js', engine: 'grpc-js' },
] as const;

export const benchmark: Benchmark = {
  runs: 5,
  run: ({ runs, scale = 1, say }) =>
    withScope(async (scope) => {
      const { kubeconfig } = await startCluster(scope, { ...smallCluster, ...longTimeouts });
      const samples = new Samples();
      for (let round = 0; round < runs; round++) {
        for (const { side, engine } of round % 2 === 0 ? sides : sides.toReversed()) {
          const argv = [clientProgram, engine, kubeconfig, String(Math.ceil(5000 * scale))];
          const { stdout } = await promisify(execFile)(process.execPath, argv);
          for (const { value, ...row } of JSON.parse(stdout) as Figure[]) samples.add({ ...row, side }, value);
          say(`round ${round + 1}: ${engine}`);
        }
      }
      return samples.rows();
    }),
};
