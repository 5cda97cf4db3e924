/**
 * Runs several test suites on one cluster with the configuration and default timeouts of `local.yaml`. The suites run
 * one after another, because they measure or kill parts of the cluster.
 */
import t from 'tap';
import { testStoreKilled } from './failover/store-killed.ts';
import { testLeaderFailover } from './failover/leader-failover.ts';
import { testNodeKilled } from './failover/node-killed.ts';
import { testIdle } from './lifecycle/idle.ts';
import { testStoreAccess } from './security/store-access.ts';
import { startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';

t.test(
  'a cluster with the default configuration stays quiet when idle, and survives the loss of each component',
  { skip: missingTools('kubectl', 'etcdctl') },
  async (t) => {
    const cluster = await startCluster(t);
    const linux = { skip: process.platform !== 'linux' && 'needs Linux' };
    await t.test('the processes of an idle cluster wake up at most 100 times per second', linux, (t) =>
      testIdle(t, cluster),
    );
    await t.test('the cluster recovers from a killed pod process and from a killed kubelet', linux, async (t) =>
      testNodeKilled(t, await cluster.createNamespace('node-killed')),
    );
    await t.test('a standby scheduler and controller manager take over, and keep reconciling', async (t) =>
      testLeaderFailover(t, await cluster.createNamespace('leader-failover')),
    );
    await t.test(
      'the store of the default cluster serves etcd clients over TLS, and rejects clients without a suitable certificate',
      (t) => testStoreAccess(t, cluster),
    );
    await t.test('the store loses no acknowledged write when its members are killed', (t) =>
      testStoreKilled(t, cluster),
    );
  },
);
