/** 2,000 Deployments create their 30,000 pods on 500 simulated nodes. The goal is 500 pods a second. */
import { withScope } from '#e2e/support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { cpuSecondsOf } from '../proc.ts';
import { Samples } from '../samples.ts';
import { podsPerDeployment, rollOut, startSimulatedCluster } from './simulated-cluster.ts';

const components = ['controllers-1', 'scheduler-1', 'apiserver-1', 'brain-1'];

export const benchmark: Benchmark = {
  runs: 1,
  async run({ runs, scale = 1, say }) {
    const samples = new Samples();
    const count = Math.ceil(2000 * scale);
    const podCount = count * podsPerDeployment;
    for (let run = 0; run < runs; run++) {
      await withScope(async (scope) => {
        const { cluster, api, nodesPid } = await startSimulatedCluster(scope, { nodeCount: Math.ceil(500 * scale) });
        const processes = [
          ...components.map((name) => ({ name, pid: cluster.pidOf(name) })),
          { name: 'the nodes', pid: nodesPid },
        ];
        const before = processes.map((one) => ({ ...one, seconds: cpuSecondsOf(one.pid) }));
        say(`creating ${count} Deployments`);
        const { createdMs, readyMs } = await rollOut(api, count);
        samples.add({ name: `${podCount} pods: created`, side: 'flotilla', unit: '/s' }, (1000 * podCount) / createdMs);
        samples.add({ name: `${podCount} pods: all ready`, side: 'flotilla', unit: 's' }, readyMs / 1000);
        for (const { name, pid, seconds } of before) {
          samples.add({ name: `CPU of ${name}`, side: 'flotilla', unit: 's' }, cpuSecondsOf(pid) - seconds);
        }
      });
    }
    return samples.rows();
  },
};
