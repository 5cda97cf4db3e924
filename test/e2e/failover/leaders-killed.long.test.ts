/** kill -9 of leading schedulers and controller managers, again and again: nothing is done twice. */
import { seededRandomness } from '@flotilla/base';
import t from 'tap';
import { exampleManifest, startCluster } from '../support/cluster.ts';
import { untilLed, untilReady } from '../support/objects.ts';
import { watchPods } from '../support/pod-history.ts';
import { isAlive } from '../support/processes.ts';
import { until } from '../support/until.ts';

t.test('over 20 kills at random moments exactly N pods are created for N replicas', async (t) => {
  const seed = Number(process.env['SEED'] ?? 1);
  t.comment(`SEED=${seed}`);
  const randomness = seededRandomness(seed);
  const cluster = await startCluster(t, { electionTtlSeconds: 2, kubelets: 2 });
  const history = await watchPods(t, cluster);
  await cluster.kubectl('apply', '-f', exampleManifest);
  let replicas = 3;
  for (let kill = 0; kill < 20; kill++) {
    const [component, election] =
      kill % 2 === 0
        ? (['controllers', 'kube-controller-manager'] as const)
        : (['scheduler', 'kube-scheduler'] as const);
    replicas += 1;
    await cluster.kubectl('scale', 'deploy/web', `--replicas=${replicas}`);
    await new Promise((resolve) => setTimeout(resolve, randomness.next() * 300));
    // The Lease may still name one that was killed before, and is not back yet.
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
});
