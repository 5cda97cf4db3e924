/**
 * Tests membership changes with members as real processes. `membership-process.long.test.ts` adds longer scenarios and
 * kills members.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { errorCodeOf } from '@flotilla/base';
import { fromUnsignedId } from '@flotilla/wire';
import { startMember, stopProcess } from '../support/cluster.ts';
import { addMember, planNewcomer, whenHealthy } from '../support/growing.ts';
import { key, findMissingKeys, openLive, startWriting } from '../support/live-cluster.ts';

// Run the tests in parallel, because each has its own cluster and spends most of its time waiting.
t.jobs = 3;

t.test('a removed member exits with a clear message, and refuses to start again', async (t) => {
  const live = await openLive(t, 3);
  const id = await live.idOf('m3');
  const leaving = await live.shrink('m3');
  t.equal(await leaving.process.exited, 1);
  const text = `the member ${id.toString(16)} has been permanently removed from the cluster: its data directory`;
  t.match(leaving.process.log.at(-1), text);
  await t.rejects(startMember(leaving.plan), { code: 'MEMBER_REMOVED', message: text });
  const existing = { ...leaving.plan.options, 'initial-cluster-state': 'existing' };
  await t.rejects(startMember({ ...leaving.plan, options: existing }), { code: 'MEMBER_REMOVED' });
});

t.test(
  'a member that was removed while it was down learns of the removal and exits when it is restarted',
  async (t) => {
    const live = await openLive(t, 3);
    const away = live.get('m2');
    const ID = fromUnsignedId(await live.idOf('m2'));
    await stopProcess(away.process);
    await whenHealthy(() => live.get('m1').client.cluster.MemberRemove({ ID }));
    live.start(away.plan);
    t.equal(await away.process.exited, 1);
    t.match(away.process.log.at(-1), 'has been permanently removed from the cluster');
  },
);

t.test(
  'a leader that removes itself from the cluster is succeeded by another member, and no write is lost',
  async (t) => {
    const live = await openLive(t, 3);
    const writing = startWriting(t, live);
    const first = await live.leader();
    await live.shrink(first.plan.name, { through: first.plan.name });
    const next = await live.leader();
    t.not(next.plan.name, first.plan.name);
    const before = writing.acknowledged.length;
    await until(() => writing.acknowledged.length > before + 100);
    await writing.stop();
    t.strictSame(await findMissingKeys(live, writing.acknowledged), []);
  },
);

t.test(
  'a member that was down while all other members were replaced catches up from peers that it does not know',
  async (t) => {
    const live = await openLive(t, 3, { 'strict-reconfig-check': false });
    const away = live.get('m3');
    await stopProcess(away.process);
    live.members.delete('m3');
    await live.grow('n1');
    await live.grow('n2');
    await live.shrink('m1');
    await live.shrink('m2');
    await live.get('n1').client.kv.Put({ key: key('late'), value: key('1') });
    live.members.set('m3', away);
    live.start(away.plan);
    await away.process.ready;
    const { kvs } = await away.client.kv.Range({ key: key('late') });
    t.equal(kvs.length, 1);
    t.equal(await live.names(), 'm3 n1 n2');
    await stopProcess(live.get('n1').process);
    await until(() =>
      away.client.kv.Put({ key: key('later') }, { timeoutMs: 3000 }).then(
        () => true,
        () => false,
      ),
    );
  },
);

t.test("after MemberUpdate changes a member's peer URL, the other members reach it at the new URL", async (t) => {
  const live = await openLive(t, 3);
  const moving = live.get('m3');
  const { peerPort } = await planNewcomer(live.plan, 'elsewhere');
  const url = `http://127.0.0.1:${peerPort}`;
  await live.get('m1').client.cluster.MemberUpdate({ ID: fromUnsignedId(await live.idOf('m3')), peerURLs: [url] });
  await stopProcess(moving.process);
  const initial = String(moving.plan.options['initial-cluster']).replace(/m3=[^,]*/, `m3=${url}`);
  const options = {
    ...moving.plan.options,
    'listen-peer-urls': [url],
    'initial-advertise-peer-urls': [url],
    'initial-cluster': initial,
  };
  live.start({ ...moving.plan, options });
  await moving.process.ready;
  await moving.client.kv.Put({ key: key('moved') });
  t.equal((await live.get('m1').client.kv.Range({ key: key('moved') })).kvs.length, 1);
});

t.test('a member that cannot join a cluster fails with an error that names the reason', async (t) => {
  const live = await openLive(t, 1);
  const newcomer = await planNewcomer(live.plan, 'n1');
  const one = `m1=${live.get('m1').plan.options['initial-advertise-peer-urls']?.[0] ?? ''}`;
  const own = `n1=${newcomer.options['initial-advertise-peer-urls']?.[0] ?? ''}`;
  const join = async (initialCluster: string): Promise<string> => {
    try {
      await startMember({ ...newcomer, options: { ...newcomer.options, 'initial-cluster': initialCluster } });
    } catch (error) {
      return `${errorCodeOf(error)} ${error instanceof Error ? error.message : ''}`;
    }
    return 'joined';
  };
  t.match(await join(`${one},${own}`), /^JOIN_FAILED .*member count is unequal: the flags name 2, the cluster has 1/);
  t.match(await join(own), /^JOIN_FAILED .*it lists no other member/);
  const { member } = await addMember(live.get('m1').client, newcomer, { isLearner: true });
  const other = await planNewcomer(live.plan, 'n2');
  t.match(await join(`${one},n1=http://127.0.0.1:${other.peerPort}`), /^INVALID_OPTIONS /);
  t.match(await join(`${one},${own},n3=http://127.0.0.1:1`), /^JOIN_FAILED .*member count is unequal/);
  t.match(await join(`m1=http://127.0.0.1:${other.peerPort},${own}`), /^JOIN_FAILED .*127.0.0.1/);
  live.start(member);
  await live.get('n1').process.ready;
  await stopProcess(live.get('n1').process);
  await t.rejects(startMember({ ...member, options: { ...member.options, 'data-dir': `${member.dataDir}-lost` } }), {
    code: 'DATA_LOST',
    message: /has already been started, and has lost its data.*etcdctl member remove/,
  });
});
