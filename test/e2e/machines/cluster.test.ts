/**
 * End-to-end test of a cluster of three servers and a worker on test hosts. The imported test functions share the
 * cluster, and each of them except the last leaves it as it found it.
 */
import t from 'tap';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { testAssembly } from './assembly.ts';
import { testDataPlane } from './data-plane.ts';
import { deployOnAllMachines, testPowerLoss } from './failover.ts';
import { adminClient, startMachineCluster } from './machines.ts';
import { testStatus } from './status.ts';
import { testTrust } from './trust.ts';
import { testOperations } from './operations.ts';
import { kubectlOn } from './web-workload.ts';

void t.test(
  'three servers and a worker form a cluster that routes traffic, survives a power loss and can be administered',
  { skip: hostsMissing() },
  async (t) => {
    const cluster = await startMachineCluster(await openHosts(t));
    await testAssembly(t, cluster);
    await testStatus(t, cluster.servers[0], cluster.worker);
    await testDataPlane(t, cluster);
    await testTrust(t, cluster);
    await t.test(
      "when the leader's machine loses power, its pods move to other machines, and the machine runs pods again after it restarts",
      async (t) => {
        await deployOnAllMachines(cluster);
        await testPowerLoss(t, cluster);
        await kubectlOn(cluster.servers[0].host)('delete', 'deployment/web', 'statefulset/db', '--ignore-not-found');
      },
    );
    // A new API client is needed, because the first client may have been connected to the server that lost power.
    await testOperations(t, { ...cluster, api: await adminClient(cluster.hosts, cluster.servers[0]) });
  },
);
