/** Kills the leading scheduler and controller manager with SIGKILL, and checks that a standby takes over. */
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { sized } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import { type Cluster, exampleManifest } from '../../support/cluster.ts';
import { kubectlOutput, untilLed, untilReady } from '../../support/objects.ts';

const elections = { scheduler: 'kube-scheduler', controllers: 'kube-controller-manager' } as const;
const kills = sized({ small: 1, full: 9 });

export async function testLeaderFailover(t: Test, cluster: Cluster): Promise<void> {
  await kubectlOutput(cluster, 'apply', '-f', exampleManifest);
  await untilReady(cluster, 3);

  const failOver = async ([component, election]: readonly [string, string]): Promise<void> => {
    for (let kill = 0; kill < kills; kill++) {
      const leader = await untilLed(cluster, election);
      t.match(leader, component);
      const [pid, killedMs] = [cluster.pidOf(leader), performance.now()];
      cluster.kill(leader);
      await untilLed(cluster, election, leader);
      reportMeasurement(t, `failover of ${election}`, performance.now() - killedMs);
      await cluster.untilBack(leader, pid);
    }
  };
  await Promise.all(Object.entries(elections).map(failOver));
  await kubectlOutput(cluster, 'scale', 'deploy/web', '--replicas=4');
  await untilReady(cluster, 4);
  await kubectlOutput(cluster, 'delete', '-f', exampleManifest);
}
