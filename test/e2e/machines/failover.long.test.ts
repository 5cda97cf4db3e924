/**
 * The timings of `init` under faults, with default settings. The bounds hold on a machine that is not overloaded, so these run only at
 * the full size; each result shows what was measured. In CI, `cluster.test.ts` has the loss of a machine, without the bounds.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { machineTimings } from '@flotilla/machines';
import t, { type Test } from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { skipWithout } from '../../tools/programs.ts';
import {
  machineAddresses,
  deployOnAllMachines,
  killLeadersApiServer,
  pauseLeaderAndWorker,
  podStates,
  restart,
  testPowerLoss,
  watchMs,
} from './failover.ts';
import { startHttpLoad } from './http-load.ts';
import { startMachineCluster } from './machines.ts';
import { testSwarm } from './swarm.ts';

void t.test('the timings leave room for a pause of 10 s, and for a move within 30 s', async (t) => {
  const { monitorGraceSeconds: grace, electionTtlSeconds, podEvictionSeconds } = machineTimings;
  const [heartbeatSeconds, storeElectionSeconds, podStartSeconds] = [grace / 4, 3, 3];
  t.ok(10 + heartbeatSeconds + 1 < grace + podEvictionSeconds);
  t.ok(storeElectionSeconds + electionTtlSeconds + grace + podEvictionSeconds + podStartSeconds < 30);
});

void t.test('faults of machines', { skip: fullSizeOnly.skip || hostsMissing() }, testFaults);
void t.test(
  'a Swarm of three machines',
  { skip: fullSizeOnly.skip || hostsMissing() || skipWithout('docker-cli') },
  testSwarm,
);

async function testFaults(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const cluster = await startMachineCluster(hosts);
  const { servers, worker, api } = cluster;
  const machines = [...servers, worker];
  await servers[0].host.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  await deployOnAllMachines(cluster);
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
      const load = startHttpLoad(hosts, { addresses: machineAddresses(machines) });
      for (const machine of machines) await restart(machine);
      await Promise.all(servers.map(restart));
      await delay(watchMs);
      await load.stop();
      t.same(load.failures, []);
      t.same(await podStates(api), before);
    },
  );

  await t.test("the leader's machine loses power", async (t) => {
    const { errorSeconds, movedSeconds } = await testPowerLoss(t, cluster);
    t.ok(errorSeconds < 5, `the Service answers without errors after ${errorSeconds.toFixed(1)} s`);
    t.ok(movedSeconds < 30, `the Deployment's pods are Ready elsewhere after ${movedSeconds.toFixed(1)} s`);
  });
}
