/** One cluster in the shape of `local.yaml`, with its default timeouts. Its subjects measure or kill parts of it, so they take turns. */
import t from 'tap';
import { testBrainKilled } from './failover/brain-killed.ts';
import { testLeaderFailover } from './failover/leader-failover.ts';
import { testNodeKilled } from './failover/node-killed.ts';
import { testIdle } from './lifecycle/idle.ts';
import { testStoreAccess } from './security/store-access.ts';
import { startCluster } from './support/cluster.ts';
import { missingTools } from './support/tools.ts';

t.test('the default cluster', { skip: missingTools('kubectl', 'etcdctl') }, async (t) => {
  const cluster = await startCluster(t);
  const linux = { skip: process.platform !== 'linux' && 'needs Linux' };
  await t.test('its processes sleep while it is idle', linux, (t) => testIdle(t, cluster));
  await t.test('a pod and a kubelet are killed', linux, async (t) =>
    testNodeKilled(t, await cluster.createNamespace('node-killed')),
  );
  await t.test('another scheduler and controller manager take over within TTL + 2 s, and work goes on', async (t) =>
    testLeaderFailover(t, await cluster.createNamespace('leader-failover')),
  );
  await t.test('access to the store', (t) => testStoreAccess(t, cluster));
  await t.test('members of the store are killed', (t) => testBrainKilled(t, cluster));
});
