/** Kills the leading scheduler and controller manager with SIGKILL, and checks that a standby takes over in time. */
import { sized } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import { type Cluster, exampleManifest } from '../support/cluster.ts';
import { kubectlOutput, untilLed, untilReady } from '../support/objects.ts';
import { checkMedianTime } from '../support/timing.ts';

const elections = { scheduler: 'kube-scheduler', controllers: 'kube-controller-manager' } as const;
/** The TTL of the election leases, which is the default of `startCluster`. */
const ttlSeconds = 5;
const kills = sized({ small: 1, full: 9 });

export async function testLeaderFailover(t: Test, cluster: Cluster): Promise<void> {
  await kubectlOutput(cluster, 'apply', '-f', exampleManifest);
  await untilReady(cluster, 3);

  const failOver = async ([component, election]: readonly [string, string]): Promise<void> => {
    const timesMs: number[] = [];
    while (timesMs.length < kills) {
      const leader = await untilLed(cluster, election);
      t.match(leader, component);
      const [pid, killedMs] = [cluster.pidOf(leader), performance.now()];
      cluster.kill(leader);
      await untilLed(cluster, election, leader);
      timesMs.push(Math.round(performance.now() - killedMs));
      await cluster.untilBack(leader, pid);
    }
    checkMedianTime(t, `the failover of ${election}`, { timesMs, limitMs: (ttlSeconds + 2) * 1000 });
  };
  await Promise.all(Object.entries(elections).map(failOver));
  await kubectlOutput(cluster, 'scale', 'deploy/web', '--replicas=4');
  await untilReady(cluster, 4);
  await kubectlOutput(cluster, 'delete', 'deploy/web');
}
