/**
 * Tests failover in `startCluster({ replicated: true })` by killing and restarting the leaders of the store and the
 * scheduler.
 */
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import type { startCluster as StartCluster } from '@flotilla/sdk/cluster';
import t from 'tap';

const entryPoint = fileURLToPath(new URL('../../cli/dist/bundle/cluster.cjs', import.meta.url));
const { startCluster } = createRequire(import.meta.url)(entryPoint) as { readonly startCluster: typeof StartCluster };

t.test(
  "a replicated test cluster keeps scheduling pods after the state store's leader and the scheduler leader are killed, and can restart both processes",
  async (t) => {
    const cluster = await startCluster({ replicated: true });
    t.teardown(() => cluster.close());
    const killed: string[] = [];
    for (const election of ['store', 'scheduler']) {
      const leader = await cluster.leader(election);
      await cluster.kill(leader);
      t.not(await cluster.leader(election), leader, `another process leads the ${election}`);
      killed.push(leader);
    }
    const spec = { containers: [{ name: 'main', image: 'example' }] };
    await cluster.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'after' }, spec });
    await t.resolves(cluster.ready('pod/after', { timeoutMs: 120_000 }), 'a pod is scheduled meanwhile');

    await Promise.all(killed.map((name) => cluster.restart(name)));
    await cluster.kill(await cluster.leader('store'));
    t.match(await cluster.leader('store'), /^store-\d$/, 'the restarted member is part of the quorum');

    await t.rejects(cluster.restart('apiserver-1'), { code: 'COMPONENT_RUNNING' });
    await t.rejects(cluster.kill('store-9'), { code: 'NO_SUCH_PROCESS', message: /it has .*store-1/ });
  },
);
