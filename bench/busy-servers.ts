/**
 * Counts the changes of leader in a cluster of three servers with default settings, while a Deployment is rolled out
 * again and again beside busy loops. The loops start and stop in turns, because a sudden load is the easiest to mistake
 * for a freeze.
 */
import { availableParallelism } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { deployments, leases } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { adminClient, eventually } from '#e2e/machines/machines.js';
import { leaderWatchLog, sleepingDeployment, startServers, untilAllCampaign } from '#e2e/failover/silent-server.js';
import { benchmarkOnHosts } from './on-hosts.ts';

const durationMs = 30 * 60_000;
const turnSeconds = 20;
const rolloutPeriodMs = 4_000;
/** The number of busy loops on each of the servers, turn by turn, for two cores. The first server leads. */
const turns = [
  [20, 0, 0],
  [7, 7, 7],
  [20, 20, 20],
  [0, 0, 0],
].map((counts) => counts.map((count) => Math.round((count * availableParallelism()) / 2)));
const busyLoops = `for _ in $(seq "$1"); do timeout ${turnSeconds} sh -c 'while :; do :; done' & done; wait`;

export const benchmark = benchmarkOnHosts(1, async ({ scale, say, samples, withHosts }) => {
  await withHosts(async (hosts) => {
    const servers = await startServers(hosts);
    const api = await adminClient(hosts, servers[1]);
    await untilAllCampaign(servers);
    const silences = (): number => servers.map(leaderWatchLog).join().split('is silent').length - 1;
    const before = { changes: await leaderChanges(api), silences: silences() };
    for (let turn = 0; turn * turnSeconds * 1000 < durationMs * scale; turn++) {
      const counts = turns[turn % turns.length] ?? [];
      await Promise.all([
        ...servers.map(({ host }, index) => host.sh(busyLoops, String(counts[index]))),
        rollOut(api, turnSeconds * 1000),
      ]);
      say(`${counts.join(' + ')} loops: ${(await leaderChanges(api)) - before.changes} changes so far`);
    }
    const row = { side: 'flotilla', unit: 'times', goal: { of: 'max', is: 'at most', bound: 0 } } as const;
    samples.add({ ...row, name: 'changes of leader' }, (await leaderChanges(api)) - before.changes);
    samples.add({ ...row, name: 'busy servers that were taken for silent' }, silences() - before.silences);
  });
});

/** Starts one rollout of six pods after another. */
async function rollOut(api: ApiClient, forMs: number): Promise<void> {
  for (const endMs = performance.now() + forMs; performance.now() < endMs; await delay(rolloutPeriodMs)) {
    const { spec, ...deployment } = sleepingDeployment('web', 6);
    const metadata = { ...spec.template.metadata, annotations: { rollout: String(Date.now()) } };
    const body = { ...deployment, spec: { ...spec, template: { ...spec.template, metadata } } };
    const patch = { type: 'application/apply-patch+yaml', body } as const;
    const apply = () => api.resource(deployments).patch(deployment.metadata, patch, { fieldManager: 'bench' });
    await eventually('a rollout starts', () => apply().then(() => true));
  }
}

async function leaderChanges(api: ApiClient): Promise<number> {
  const read = (name: string) => api.resource(leases).get({ namespace: 'kube-system', name });
  const both = await until(() => Promise.all([read('kube-scheduler'), read('kube-controller-manager')]), {
    retryOn: () => true,
  });
  return both.reduce((sum, { spec }) => sum + (spec?.leaseTransitions ?? 0), 0);
}
