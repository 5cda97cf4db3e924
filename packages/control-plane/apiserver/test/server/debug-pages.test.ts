/** Tests that the API server serves `/statusz` and `/flagz`, and to whom. */
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

t.test('/statusz and /flagz are for the group system:monitoring, and not for every user', async (t) => {
  const cluster = await startCluster({ flags: { 'secure-port': 6443 } });
  t.teardown(() => cluster.stop());
  const monitor = cluster.client(await cluster.authority.client('monitor', ['system:monitoring']));
  const user = cluster.client(await cluster.authority.client('ann'));
  t.match(await monitor.get('/flagz'), { code: 200, text: 'secure-port=6443' });
  t.match(await monitor.get('/statusz'), { code: 200, text: /^kube-apiserver statusz.*Paths: .*\/readyz/su });
  for (const path of ['/flagz', '/statusz']) t.equal((await user.get(path)).code, 403);
});
