/**
 * The timings of `init` under faults, with default settings. The bounds hold on a machine that is not overloaded, so the faults are
 * injected only at full size; each result shows what was measured.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { isFullSize } from '@flotilla/base/test/support/test-run';
import { machineTimings } from '@flotilla/machines';
import t, { type Test } from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { skipWithout } from '../../tools/programs.ts';
import {
  addressesOf,
  cutLeadersPower,
  killLeadersApiServer,
  pauseLeaderAndWorker,
  podStates,
  restart,
  watchMs,
} from './failover.ts';
import { startHttpLoad } from './http-load.ts';
import { adminClient, eventually, startMachineCluster } from './machines.ts';
import { testSwarm } from './swarm.ts';
import { kubectlOn, podsOn, readyPods, webObjects, webTemplate } from './web-workload.ts';

void t.test('the timings leave room for a pause of 5 s, and for a move within 20 s', async (t) => {
  const { monitorGraceSeconds: grace, electionTtlSeconds, podEvictionSeconds } = machineTimings;
  const [heartbeatSeconds, storeElectionSeconds, podStartSeconds] = [grace / 4, 3, 3];
  t.ok(5 + heartbeatSeconds + 1 < grace + podEvictionSeconds);
  t.ok(storeElectionSeconds + electionTtlSeconds + grace + podEvictionSeconds + podStartSeconds < 20);
});

if (isFullSize) {
  void t.test('faults of machines', { skip: hostsMissing() }, testFaults);
  void t.test('a Swarm of three machines', { skip: hostsMissing() || skipWithout('docker-cli') }, testSwarm);
}

async function testFaults(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const cluster = await startMachineCluster(hosts);
  const { servers, worker, api } = cluster;
  const machines = [...servers, worker];
  const names = machines.map(({ host }) => host.name);
  for (const { host } of machines) await host.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  // Its pods have no grace period, which makes it hardest to keep them from running twice.
  const db = {
    replicas: 4,
    podManagementPolicy: 'Parallel',
    selector: { matchLabels: { app: 'db' } },
    template: webTemplate('db', names),
  };
  await kubectlOn(servers[0].host).apply(...webObjects(names), {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'db' },
    spec: db,
  });
  await Promise.all(['web', 'db'].map((app) => podsOn(api, app, names)));
  const before = await podStates(api);

  await t.test('a pause of 5 s, of the leader and of a worker, moves no pod', async (t) => {
    await pauseLeaderAndWorker(cluster);
    await delay(watchMs);
    t.same(await podStates(api), before);
  });

  await t.test('a killed API server moves no pod', async (t) => {
    await killLeadersApiServer(cluster);
    await delay(watchMs);
    t.same(await podStates(api), before);
  });

  await t.test(
    'a restart of each machine in turn, then of all servers, restarts no pod and fails no request',
    async (t) => {
      const load = startHttpLoad(hosts, { addresses: addressesOf(machines) });
      for (const machine of machines) await restart(machine);
      await Promise.all(servers.map(restart));
      await delay(watchMs);
      await load.stop();
      t.same(load.failures, []);
      t.same(await podStates(api), before);
    },
  );

  await t.test("the leader's machine loses power", async (t) => {
    const { victim, survivor, errorSeconds, movedSeconds } = await cutLeadersPower(cluster);
    const client = await adminClient(hosts, survivor);
    t.ok(errorSeconds < 5, `the Service answers without errors after ${errorSeconds.toFixed(1)} s`);
    t.ok(movedSeconds < 20, `the Deployment's pods are Ready elsewhere after ${movedSeconds.toFixed(1)} s`);

    t.equal((await readyPods(client, 'db')).length, 3, "the StatefulSet's pod waits");
    const kubectl = kubectlOn(survivor.host);
    await kubectl('taint', 'node', victim.host.name, 'node.kubernetes.io/out-of-service:NoExecute');
    await eventually(
      'it moves once the machine is said to be off',
      async () => (await readyPods(client, 'db')).length === 4,
    );

    await kubectl('taint', 'node', victim.host.name, 'node.kubernetes.io/out-of-service-');
    await victim.host.powerOn();
    victim.start();
    await t.resolves(podsOn(client, 'web', names), 'work returns to the machine');
  });
}
