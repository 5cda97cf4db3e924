/**
 * Repeatedly kills the leading scheduler and controller manager with SIGKILL, and checks that no pod is created twice.
 */
import { seededRandomness } from '@flotilla/base';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { longTimeouts, startCluster } from '../../support/cluster.ts';
import { kubectlOutput, untilLed, untilReady } from '../../support/objects.ts';
import { watchPods } from '../../support/pod-history.ts';
import { isAlive } from '../../support/processes.ts';

const kills = sized({ small: 4, full: 200 });

t.test(
  `a Deployment gets exactly one pod per replica while scheduler and controller leaders are killed ${kills} times`,
  async (t) => {
    const randomness = seededRandomness(seed);
    const size = sized({
      small: { storeMembers: 1, apiServers: 1, kubelets: 1 },
      full: { storeMembers: 3, apiServers: 2, kubelets: 3 },
    });
    const cluster = await startCluster(t, { ...longTimeouts, ...size, electionTtlSeconds: 2, runtime: 'process' });
    const history = await watchPods(t, cluster);
    let replicas = 3;
    await kubectlOutput(
      cluster,
      'create',
      'deployment',
      'web',
      '--image=none',
      `--replicas=${replicas}`,
      '--',
      'sleep',
      '1d',
    );
    for (let kill = 0; kill < kills; kill++) {
      const [component, election] =
        kill % 2 === 0
          ? (['controllers', 'kube-controller-manager'] as const)
          : (['scheduler', 'kube-scheduler'] as const);
      replicas += 1;
      await kubectlOutput(cluster, 'scale', 'deploy/web', `--replicas=${replicas}`);
      await new Promise((resolve) => setTimeout(resolve, randomness.next() * 300));
      // Retry, because the Lease may still name a leader that was killed earlier and has not restarted yet.
      await until(`the leader of ${election} runs`, async () => {
        const leader = await untilLed(cluster, election);
        const name = leader.startsWith(component) ? leader : `${component}-1`;
        const { pid } = cluster.running().processes.find((one) => one.name === name) ?? {};
        return pid !== undefined && isAlive(pid) && process.kill(pid, 'SIGKILL');
      });
      await until(`${replicas} pods were created`, () => history.created.length >= replicas);
    }
    await untilReady(cluster, replicas);
    await history.catchUp();
    t.equal(history.created.length, replicas, `${replicas} replicas, ${history.created.length} pods ever created`);
    t.equal(new Set(history.created).size, replicas);
  },
);
