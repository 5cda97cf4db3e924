/**
 * Tests failover in a cluster that `flotilla init` creates with default settings. Those only suit a machine that is not
 * overloaded, so these tests run only in the full-size suite. In CI, `cluster.test.ts` tests the loss of a machine.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { skipWithout } from '../../support/programs.ts';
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

void t.test(
  'a cluster tolerates pauses, crashes, restarts and the power loss of its machines',
  { skip: fullSizeOnly.skip || hostsMissing() },
  testFaults,
);
void t.test(
  'the docker CLI operates a cluster of three machines as a Swarm',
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

  await t.test(
    "no pod is evicted or restarted when the leader's machine and a worker are each paused for 5 s",
    async (t) => {
      await pauseLeaderAndWorker(cluster);
      await delay(watchMs);
      t.same(await podStates(api), before);
    },
  );

  await t.test("no pod is evicted or restarted when the API server on the leader's machine is killed", async (t) => {
    await killLeadersApiServer(cluster);
    await delay(watchMs);
    t.same(await podStates(api), before);
  });

  await t.test(
    'restarting Flotilla on each machine in turn, and then on all servers together, restarts no pod and fails no request',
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

  await t.test(
    "after the leader's machine loses power, a Service recovers and the pods become Ready elsewhere",
    async (t) => {
      const { errorSeconds, movedSeconds, stages } = await testPowerLoss(t, cluster);
      t.comment(stages);
      reportMeasurement(t, 'errors of a Service after a power loss', errorSeconds);
      reportMeasurement(t, 'move of pods after a power loss', movedSeconds);
    },
  );
}
