/** Three servers and a worker on test hosts. Each module leaves the cluster as it found it, except the last. */
import t from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { testAssembly } from './assembly.ts';
import { testDataPlane } from './data-plane.ts';
import { deployOnAllMachines, testPowerLoss } from './failover.ts';
import { adminClient, startMachineCluster } from './machines.ts';
import { testStatus } from './status.ts';
import { testTrust } from './trust.ts';
import { testOperations } from './operations.ts';
import { kubectlOn } from './web-workload.ts';

void t.test('three servers and a worker', { skip: hostsMissing() }, async (t) => {
  const cluster = await startMachineCluster(await openHosts(t));
  await testAssembly(t, cluster);
  await testStatus(t, cluster.servers[0], cluster.worker);
  await testDataPlane(t, cluster);
  await testTrust(t, cluster);
  await t.test("the leader's machine loses power: its work moves, and returns with it", async (t) => {
    await deployOnAllMachines(cluster);
    await testPowerLoss(t, cluster);
    await kubectlOn(cluster.servers[0].host)('delete', 'deployment/web', 'statefulset/db', '--ignore-not-found');
  });
  // The first client's connections may have died with its server.
  await testOperations(t, { ...cluster, api: await adminClient(cluster.hosts, cluster.servers[0]) });
});
