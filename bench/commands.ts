/** Measures the CPU time of everyday commands on the default cluster, each beside a Node that does nothing. */
import { loadImages, openProject } from '#e2e/compose/project.js';
import { flotillaCommand, runCommand, startCluster } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import type { Benchmark } from './benchmark.ts';
import { cpuSecondsOfEnded } from './proc.ts';
import { Samples } from './samples.ts';

const repetitions = 5;

export const benchmark: Benchmark = {
  runs: 9,
  run: ({ runs }) =>
    withScope(async (scope) => {
      const cluster = await startCluster(scope, { isDefault: true });
      await loadImages(cluster, [{ name: 'box:1', layers: [await packTar(busyboxEntries())], config: {} }]);
      const project = openProject(cluster, 'app');
      const service = '{ image: "box:1", command: /bin/sleep 9999, stop_grace_period: 0s }';
      project.write({ 'compose.yaml': `services: { web: ${service}, db: ${service} }` });
      await project.output('up --wait');
      // Extra certificates would add the same time to both sides, and so flatter the ratio.
      const env = { PATH: process.env['PATH'], HOME: cluster.directory, KUBECONFIG: cluster.kubeconfig };
      async function measureMs(args: readonly string[]): Promise<number> {
        const before = cpuSecondsOfEnded();
        for (let count = 0; count < repetitions; count++) {
          const { code, stderr } = await runCommand(process.execPath, args, { cwd: project.directory, env });
          if (code !== 0) throw new Error(stderr);
        }
        return ((cpuSecondsOfEnded() - before) * 1000) / repetitions;
      }
      const samples = new Samples();
      for (const name of ['--version', 'get pods', 'compose ps', 'compose up -d']) {
        const args = [flotillaCommand, ...name.split(' ')];
        const goal = name === '--version' && ({ goal: { of: 'ratio', is: 'at most', bound: 1.5 } } as const);
        await measureMs(args);
        for (let run = 0; run < runs; run++) {
          samples.add({ name, side: 'flotilla', unit: 'ms', ...goal }, await measureMs(args));
          samples.add({ name, side: 'node', unit: 'ms' }, await measureMs(['-e', '0']));
        }
      }
      return samples.rows();
    }),
};
