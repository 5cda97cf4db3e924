/**
 * Measures the cost of idle controllers in a cluster with 100 nodes and 3,000 pods. The goals are less than 2 % of a
 * CPU core, and no writes other than Lease renewals.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import { readProcessActivity } from '#support/processes.js';
import { withScope } from '#support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { callAll, buildDeployment, followReadyPods } from '../kubernetes/workloads.ts';
import { Samples } from '../samples.ts';
import { numbered } from '../scheduler/copies.ts';
import { startSimulatedCluster } from './simulated-cluster.ts';

const podsPerDeployment = 15;
/**
 * How long to wait after the rollout before measuring. The Events of the rollout are written with a delay and must not
 * be counted.
 */
const settleMs = 120_000;
/**
 * The duration of one sample. It equals the interval at which the controllers refresh API discovery, so that every
 * sample includes one refresh.
 */
const measuredMs = 30_000;

export const benchmark: Benchmark = {
  runs: 3,
  run: ({ runs, scale = 1, say }) =>
    withScope(async (scope) => {
      const [nodeCount, count] = [Math.ceil(100 * scale), Math.ceil(200 * scale)];
      const { cluster, api } = await startSimulatedCluster(scope, { nodeCount });
      const store = createEtcdClient(cluster.store);
      scope.teardown(() => store.close());
      const ready = followReadyPods(scope, api, [deployments]);
      await callAll(numbered('load', count), (name) =>
        api.resource(deployments).create(buildDeployment({ namespace: 'default', name }, podsPerDeployment)),
      );
      await until('all pods are Ready', () => ready.count() === count * podsPerDeployment);
      await delay(settleMs);
      const pid = cluster.pidOf('controllers-1');
      const size = `${nodeCount} nodes, ${count * podsPerDeployment} pods`;
      const samples = new Samples();
      for (let run = 0; run < runs; run++) {
        const before = { versions: new Set(await versionsIn(store)), cpuMs: readProcessActivity(pid).cpuMs };
        await delay(measuredMs);
        const cpuPercent = (100 * (readProcessActivity(pid).cpuMs - before.cpuMs)) / measuredMs;
        const written = (await versionsIn(store)).filter((version) => !before.versions.has(version));
        samples.add({ name: `${size}: CPU of controllers`, side: 'flotilla', unit: '% of a core' }, cpuPercent);
        samples.add(
          { name: `${size}: writes besides leases`, side: 'flotilla', unit: '/s' },
          (1000 * written.length) / measuredMs,
        );
        say(`${cpuPercent.toFixed(1)} % of a core; written: ${written.slice(0, 3).join(', ') || 'leases only'}`);
      }
      return samples.rows();
    }),
};

/** Returns `key@revision` for every object in the store except Leases. */
async function versionsIn(store: EtcdClient): Promise<readonly string[]> {
  const { kvs } = await store.kv.range({ key: '/registry/', rangeEnd: '/registry0', keysOnly: true });
  return kvs
    .map(({ key, modRevision }) => `${Buffer.from(key).toString()}@${modRevision}`)
    .filter((version) => !version.includes('leases/'));
}
