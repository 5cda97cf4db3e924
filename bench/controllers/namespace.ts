/**
 * Measures the time from requesting the deletion of a namespace with 10,000 ConfigMaps until the namespace no longer
 * exists. The goal is 10 s.
 */
import { configMaps, namespaces } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { withScope } from '#support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { callAll } from '../kubernetes/workloads.ts';
import { numbered } from '../scheduler/copies.ts';
import { startSimulatedCluster } from './simulated-cluster.ts';

const namespace = 'full';
const content = { apiVersion: 'v1', kind: 'ConfigMap', data: { text: 'x'.repeat(200) } } as const;

export const benchmark: Benchmark = {
  runs: 3,
  run: ({ runs, scale = 1, say }) =>
    withScope(async (scope) => {
      const { api } = await startSimulatedCluster(scope, { nodeCount: 1 });
      const resource = api.resource(namespaces);
      const fieldSelector = `metadata.name=${namespace}`;
      const count = Math.ceil(10_000 * scale);
      const samples: number[] = [];
      for (let run = 0; run < runs; run++) {
        await resource.create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace }, spec: {} });
        await callAll(numbered('load', count), (name) =>
          api.resource(configMaps).create({ ...content, metadata: { name, namespace } }),
        );
        say(`deleting ${count} objects`);
        const startMs = performance.now();
        await resource.delete({ name: namespace });
        await until('the namespace is gone', async () => (await resource.list({ fieldSelector })).items.length, {
          equals: 0,
        });
        samples.push((performance.now() - startMs) / 1000);
      }
      return [{ name: `a namespace of ${count} objects is gone`, side: 'flotilla', unit: 's', samples }];
    }),
};
