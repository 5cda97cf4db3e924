/**
 * Benchmarks a default `flotilla up` cluster as the parent of 100 child clusters. The children's API servers are
 * in-memory fakes in this process, but their agents, credentials and connections are real. The measured change sets a
 * new image in a Deployment's pod template, and is timed from just before the write until the last child has stored it.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { createApiClient, createMemoryServer, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { joinParent, listChildren, readyConditionOf, startAgent } from '@flotilla/multicluster';
import { applyToClusters, toFeed } from '@flotilla/multicluster/apps';
import { startCluster } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import type { Benchmark } from './benchmark.ts';
import { cpuSecondsBelow } from './proc.ts';

/**
 * The pause between one change reaching all children and the next change. The children report their status during this
 * pause.
 */
const pauseMs = 1000;
const settleMs = 15_000;
/**
 * How long the parent's idle CPU use is measured. It is one full period of the children's status reports, because a
 * shorter window would contain either all of the reports or none.
 */
const restMs = 180_000;
const metadata = { namespace: 'default', name: 'web' };

function templateOf(image: string) {
  const labels = { app: 'web' };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'main', image }] } };
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata,
    spec: { replicas: 2, selector: { matchLabels: labels }, template },
  };
}

export const benchmark: Benchmark = {
  runs: 100,
  run: ({ runs, scale = 1, say }) =>
    withScope(async (scope) => {
      const count = Math.ceil(100 * scale);
      const cluster = await startCluster(scope, { isDefault: true });
      const parent = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' });
      scope.teardown(() => parent.close());
      const invitation = (await cluster.flotilla('clusters', 'invite')).stdout.trim().split(' ').at(-1) ?? '';
      let change = { image: '', arrivalsMs: new Map<string, number>() };
      for (let i = 0; i < count; i++) {
        const [name, server] = [`shop-${i}`, createMemoryServer()];
        server.interceptAnswer = ({ ref, body }) => {
          const isNew = ref.resource === deployments.plural && JSON.stringify(body).includes(`"${change.image}"`);
          if (isNew && !change.arrivalsMs.has(name)) change.arrivalsMs.set(name, performance.now());
        };
        const client = server.client({ elections: false });
        await joinParent(client, { invitation, name });
        const agent = startAgent({ client, identity: name });
        scope.teardown(() => agent.close());
      }
      const areConnected = async () =>
        (await listChildren(parent)).every((child) => readyConditionOf(child)?.status === 'True');
      await until('all children are connected', areConnected);
      say(`${count} children have joined`);

      const options = { ...metadata, report: () => undefined };
      const deploy = async (image: string): Promise<number> => {
        change = { image, arrivalsMs: new Map() };
        const startMs = performance.now();
        await applyToClusters(parent, [templateOf(image)], options);
        await until(`all children have ${image}`, () => change.arrivalsMs.size === count);
        await delay(pauseMs);
        return Math.max(...change.arrivalsMs.values()) - startMs;
      };
      const spec = { subscribers: [{ clusterAffinity: {} }], feeds: [toFeed(templateOf(''))] };
      await applyToClusters(
        parent,
        [{ apiVersion: 'apps.clusternet.io/v1alpha1', kind: 'Subscription', metadata, spec }],
        options,
      );
      const firstMs = await deploy('web:first');
      const changesMs = [];
      for (let run = 0; run < runs; run++) changesMs.push(await deploy(`web:${run}`));
      const p99Ms = changesMs.toSorted((a, b) => a - b)[Math.ceil(0.99 * runs) - 1] ?? NaN;
      say(`changes, in ms: ${changesMs.map(Math.round).join(' ')}`);

      await delay(settleMs);
      const before = cpuSecondsBelow(process.pid);
      await delay(restMs);
      const cpuPercent = (100_000 * (cpuSecondsBelow(process.pid) - before)) / restMs;
      if (!(await areConnected())) throw new Error('a child cluster disconnected during the idle measurement');

      const row = (what: string, samples: readonly number[]) =>
        ({ name: `${count} children: ${what}`, side: 'flotilla', unit: 'ms', samples }) as const;
      return [
        row('the first deployment reaches all', [firstMs]),
        row('a change reaches all', changesMs),
        { ...row('a change reaches all, p99', [p99Ms]), goal: { of: 'max', is: 'at most', bound: 1000 } },
        {
          ...row('CPU of the whole parent at rest', [cpuPercent]),
          unit: '% of a core',
          goal: { of: 'median', is: 'at most', bound: 5 },
        },
      ];
    }),
};
