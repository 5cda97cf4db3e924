/**
 * Measures how long after the leading server's death or freeze a new Deployment's pod has a node, in a cluster of three
 * servers with default settings. In every second run, the victim also leads the store.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { deployments, findCondition, nodes } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { findLeadingServer, leadStore } from '#e2e/machines/failover.js';
import { type Machine, adminClient, eventually, isReady } from '#e2e/machines/machines.js';
import { bindNewPod, startServers, untilAllCampaign } from '#e2e/failover/silent-server.js';
import { benchmarkOnHosts } from './on-hosts.ts';

/** Makes a server silent, and returns a function that brings it back. */
type Fault = (victim: Machine) => Promise<() => Promise<void> | void>;

const faults: Readonly<Record<string, Fault>> = {
  async 'power loss'(victim) {
    await victim.host.powerOff();
    return async () => {
      await victim.host.powerOn();
      victim.start();
      await victim.ready();
    };
  },
  'paused machine': ({ host }) => host.pause(),
  'frozen processes': ({ host }) => Promise.resolve(host.freeze()),
};

/** How long the cluster is left alone before each fault. */
const settleMs = 30_000;

export const benchmark = benchmarkOnHosts(10, async ({ runs, scale, say, samples, withHosts }) => {
  await withHosts(async (hosts) => {
    const servers = await startServers(hosts);
    let api = await adminClient(hosts, servers[0]);
    for (const [index, [what, fault]] of Object.entries(faults).entries()) {
      for (let run = 0; run < runs; run++) {
        await untilAllCampaign(servers);
        const victim = await findLeadingServer({ api, servers });
        const [survivor = victim] = servers.filter((server) => server !== victim);
        api = await adminClient(hosts, survivor);
        await leadStore(run % 2 === 0 ? victim : survivor);
        await delay(settleMs * scale);
        const before = await readyTimes(api, victim);
        const name = `web-${index}-${run}`;
        const startMs = performance.now();
        const heal = await fault(victim);
        await bindNewPod(api, name);
        const seconds = (performance.now() - startMs) / 1000;
        await heal();
        await api.resource(deployments).delete({ namespace: 'default', name });
        const changed = (await readyTimes(api, victim)).filter((line) => !before.includes(line)).length;

        const row = { side: 'flotilla', name: `${what}: until a new pod is bound`, unit: 's' } as const;
        samples.add({ ...row, goal: { of: 'median', is: 'at most', bound: 3 } }, seconds);
        samples.add({ ...row, name: `${row.name}, at worst`, goal: { of: 'max', is: 'at most', bound: 5 } }, seconds);
        const none = { side: 'flotilla', unit: 'times', goal: { of: 'max', is: 'at most', bound: 0 } } as const;
        samples.add({ ...none, name: `${what}: healthy nodes that became NotReady` }, changed);
        say(`${what}: ${seconds.toFixed(2)} s`);
      }
    }
  });
});

/** Waits until the nodes other than the victim's are Ready, and returns since when each has been. */
async function readyTimes(api: ApiClient, victim: Machine): Promise<readonly string[]> {
  const list = async () =>
    (await api.resource(nodes).list()).items.filter(({ metadata }) => metadata.name !== victim.host.name);
  await eventually('the nodes are Ready', async () => (await list()).every(isReady));
  return (await list()).map((node) => `${node.metadata.name} ${findCondition(node, 'Ready')?.lastTransitionTime}`);
}
