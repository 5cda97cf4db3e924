/**
 * Measures the cost of an idle cluster: the CPU time of all its processes, and how often their main threads wake up.
 * The benchmark first waits several minutes, because V8 keeps compiling rarely used code during that time.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { startCluster } from '#support/cluster.js';
import { readProcessActivity } from '#support/processes.js';
import { withScope } from '#support/scope.js';
import type { Benchmark } from './benchmark.ts';
import { Samples } from './samples.ts';

const settleMs = 300_000;
const measuredMs = 20_000;

export const benchmark: Benchmark = {
  runs: 5,
  async run({ runs, say }) {
    const samples = new Samples();
    await withScope(async (scope) => {
      const cluster = await startCluster(scope);
      const { pid, processes } = cluster.running();
      const pids = [pid, ...processes.map((one) => one.pid ?? 0)];
      const sumOf = (what: 'cpuMs' | 'wakeUps'): number =>
        pids.reduce((sum, one) => sum + readProcessActivity(one)[what], 0);
      say(`idle for ${settleMs / 1000} s`);
      await delay(settleMs);
      for (let run = 0; run < runs; run++) {
        const before = { cpuMs: sumOf('cpuMs'), wakeUps: sumOf('wakeUps'), atMs: performance.now() };
        await delay(measuredMs);
        const lastedMs = performance.now() - before.atMs;
        const cpuPercent = (100 * (sumOf('cpuMs') - before.cpuMs)) / lastedMs;
        const wakeUps = (1000 * (sumOf('wakeUps') - before.wakeUps)) / lastedMs;
        samples.add({ name: `all ${pids.length} processes: CPU`, side: 'flotilla', unit: '% of a core' }, cpuPercent);
        samples.add({ name: `all ${pids.length} processes: wake-ups`, side: 'flotilla', unit: '/s' }, wakeUps);
        say(`${cpuPercent.toFixed(1)} % of a core, ${Math.round(wakeUps)} wake-ups a second`);
      }
    });
    return samples.rows();
  },
};
