/** Tests which servers a standby watches, and whose leases it revokes when one of them falls silent. */
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { openStoreClient } from '@flotilla/cluster/observe';
import { startStore } from '@flotilla/store-server/embedded';
import t from 'tap';
import { serversToWatch } from '../../dist/failover/candidates.js';
import { startKind } from '../support/bench.ts';

t.test('the last two standbys of each election watch its leader in turns', async (t) => {
  // Each letter is a server, the leader comes first, and `?` is a replica that was started by hand.
  const cases = [
    ['abc', 'abc', { a: '', b: 'a0', c: 'a1' }],
    ['abc', 'bca', { a: 'b1', b: 'a0', c: 'a1b0' }],
    ['abcde', 'abcde', { b: '', c: '', d: 'a0', e: 'a1' }],
    ['abca?', '', { a: '', b: 'a0', c: 'a1' }],
    ['?ab', 'a', { a: '', b: '' }],
  ] as const;
  const queue = (election: string, servers: string) =>
    servers.split('').map((server) => ({ election, server: server === '?' ? undefined : server, lease: 1n }));
  for (const [schedulers, controllers, expected] of cases) {
    const candidates = [...queue('kube-scheduler', schedulers), ...queue('kube-controller-manager', controllers)];
    const watched = Object.keys(expected).map((own) => [own, [...serversToWatch(candidates, own)].flat().join('')]);
    t.strictSame(Object.fromEntries(watched), expected, `${schedulers} and ${controllers}`);
  }
});

t.test("a silent server's scheduler and controller manager lose their leases, and nobody else does", async (t) => {
  const [store, memberOfA] = await Promise.all([startStore(), startStore()]);
  const urlsOf = ({ endpoints }: typeof store) => endpoints.map((one) => `http://${one}`);
  const etcd = openStoreClient({ endpoints: urlsOf(store), tls: undefined });
  const campaign = async (election: string, identity: string): Promise<void> => {
    const { id: lease } = await etcd.lease.grant({ ttlSeconds: 3_600 });
    await etcd.kv.put({ key: `/flotilla/elections/${election}/${lease.toString(16)}`, value: identity, lease });
  };
  const kept = [
    ['kube-controller-manager', 'controllers-b'],
    ['flotilla-compose', 'a'],
    ['kube-scheduler-2', 'scheduler-a'],
    ['kube-scheduler', 'scheduler-b'],
    ['kube-scheduler', 'scheduler-aa'],
  ] as const;
  await campaign('kube-scheduler', 'scheduler-a');

  const clock = createManualClock();
  const cluster = { memberList: () => Promise.resolve([{ name: 'a', clientUrls: urlsOf(memberOfA) }]) };
  const admin = { etcd: { ...etcd, cluster } as never };
  const options = { nodeName: 'b', tls: undefined, ports: [], silenceMs: 1_200 };
  const { logger, close } = await startKind(t, 'leader-watch', options, { clock, admin });
  t.teardown(async () => {
    await close();
    etcd.close();
    await Promise.all([store.close(), memberOfA.close()]);
  });
  for (const [election, identity] of kept) await campaign(election, identity);
  await campaign('kube-controller-manager', 'controllers-a');
  await until(() => logger.lines.length > 0);
  t.strictSame(logger.take(), [['info', 'watching a leading server', { server: 'a' }]]);

  await memberOfA.close();
  const identities = async (): Promise<readonly string[]> => {
    const { kvs } = await etcd.kv.range({ key: '/', rangeEnd: '0', sortTarget: 'create', sortOrder: 'ascend' });
    return kvs.map(({ value }) => Buffer.from(value).toString());
  };
  await until('two leases are revoked', async () => {
    await clock.advance(500);
    return (await identities()).length <= kept.length;
  });
  t.strictSame(
    await identities(),
    kept.map(([, identity]) => identity),
  );
  const elections = 'kube-scheduler,kube-controller-manager';
  t.strictSame(logger.lines, [['warn', 'a leading server is silent; ending its terms', { server: 'a', elections }]]);
});
