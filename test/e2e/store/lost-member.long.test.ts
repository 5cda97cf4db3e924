/** Tests what the user of `flotilla up` sees when a store member loses its data, and that the printed remedy works. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { smallCluster, startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';

void t.test(
  'a local cluster reports a member that has lost its data, and starts again after the printed command',
  { skip: missingTools('etcdctl') },
  async (t) => {
    const cluster = await startCluster(t, {
      ...smallCluster,
      processes: 'separate',
      storeMembers: 3,
      schedulers: 0,
      controllers: 0,
    });
    const etcdctl = async (...args: string[]) =>
      (await cluster.etcdctl('--dial-timeout=60s', '--command-timeout=60s', ...args)).stdout;
    t.equal(await etcdctl('put', 'payment', 'acknowledged'), 'OK\n');
    cluster.kill('store-2', 'SIGSTOP');
    rmSync(join(cluster.state, 'store', 'store-2'), { recursive: true });
    cluster.kill('store-2');
    await until('the restarted member refuses to start', () => cluster.printed().includes('store-2 has lost its data'));
    const command = /`flotilla (store recover \S+)`/.exec(cluster.printed())?.[1]?.split(' ') ?? [];
    t.match(await cluster.flotilla(...command), { code: 1, stderr: /Stop the store first/ });
    await cluster.stop();
    await t.rejects(cluster.start(), { message: /ended before the cluster was ready/ });
    t.match(await cluster.flotilla(...command), { code: 0, stdout: /No acknowledged write is lost/ });
    await cluster.start();
    t.equal(await etcdctl('get', 'payment'), 'payment\nacknowledged\n');
  },
);
