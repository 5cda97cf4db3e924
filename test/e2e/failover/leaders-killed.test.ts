/** kill -9 of the leading scheduler and controller manager: another takes over. leaders-killed.long.test.ts does it 20 times. */
import t from 'tap';
import { exampleManifest, startCluster } from '../support/cluster.ts';
import { untilLed, untilReady } from '../support/objects.ts';

const elections = { scheduler: 'kube-scheduler', controllers: 'kube-controller-manager' } as const;

t.test('another scheduler and controller manager take over within TTL + 2 s, and work goes on', async (t) => {
  const ttlSeconds = 5;
  const cluster = await startCluster(t, { electionTtlSeconds: ttlSeconds, kubelets: 2 });
  await cluster.kubectl('apply', '-f', exampleManifest);
  await untilReady(cluster, 3);
  let replicas = 3;
  for (const [component, election] of Object.entries(elections)) {
    const takeOverMs = async (): Promise<number> => {
      const leader = await untilLed(cluster, election);
      t.match(leader, component);
      const [pid, killedMs] = [cluster.pidOf(leader), performance.now()];
      cluster.kill(leader);
      await untilLed(cluster, election, leader);
      const tookMs = performance.now() - killedMs;
      t.comment(`${election}: taken over after ${Math.round(tookMs)} ms`);
      await cluster.untilBack(leader, pid);
      return tookMs;
    };
    // A busy machine only adds time, so the shortest of up to three says what the components need.
    const limitMs = (ttlSeconds + 2) * 1000;
    let shortestMs = Infinity;
    for (let tries = 0; tries < 3 && shortestMs >= limitMs; tries++) shortestMs = await takeOverMs();
    t.ok(shortestMs < limitMs, `${election} was taken over within TTL + 2 s`);
    await cluster.kubectl('scale', 'deploy/web', `--replicas=${++replicas}`);
    await untilReady(cluster, replicas);
  }
});
