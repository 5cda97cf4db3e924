/** Tests that killing the API server in use with SIGKILL has no visible effect on clients, leaders or pods. */
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { exampleManifest, longTimeouts, startCluster } from '../../support/cluster.ts';
import { readLeaseHolder, untilReady } from '../../support/objects.ts';

const elections = ['kube-scheduler', 'kube-controller-manager'];

t.test('killing an API server does not interrupt kubectl access, change any leader or restart any pod', async (t) => {
  const ttlSeconds = 15;
  const cluster = await startCluster(t, {
    ...longTimeouts,
    storeMembers: sized({ small: 1, full: 3 }),
    kubelets: sized({ small: 1, full: 2 }),
    electionTtlSeconds: ttlSeconds,
  });
  await cluster.kubectl('apply', '-f', exampleManifest);
  const before = await untilReady(cluster, 3);
  await until('both elections are led', async () => {
    const leaders = await Promise.all(elections.map((election) => readLeaseHolder(cluster, election)));
    return leaders.every((leader) => leader !== '');
  });
  const leaders = await Promise.all(elections.map((election) => readLeaseHolder(cluster, election)));

  // Kill both API servers in turn, so that the one that the components and kubectl are using is certain to be hit.
  let killedMs = 0;
  for (const name of ['apiserver-1', 'apiserver-2']) {
    const oldPid = cluster.pidOf(name);
    cluster.kill(name);
    killedMs = performance.now();
    const { code, stderr } = await cluster.kubectl('get', 'nodes');
    t.equal(code, 0, `kubectl is answered right after ${name} was killed: ${stderr}`);
    await cluster.untilBack(name, oldPid);
  }

  await cluster.kubectl('scale', 'deploy/web', '--replicas=4');
  const after = await untilReady(cluster, 4);
  // Wait a full TTL, because a leader that failed to switch to the other API server would only lose its lease then.
  await until('a TTL is over', () => performance.now() - killedMs > (ttlSeconds + 1) * 1000);
  t.same(
    await Promise.all(elections.map((election) => readLeaseHolder(cluster, election))),
    leaders,
    'no leader changed',
  );
  for (const { metadata } of before) {
    const now = after.find((pod) => pod.metadata.uid === metadata.uid);
    t.equal(now?.status?.containerStatuses?.[0]?.restartCount, 0, `${metadata.name} was not restarted`);
  }
});
