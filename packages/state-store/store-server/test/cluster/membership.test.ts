/** Tests adding a member to a running cluster. */
import { silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { addMember, planNewcomer } from '../support/growing.ts';
import { connect, planCluster, startMember } from '../support/cluster.ts';

const key = (text: string): Buffer => Buffer.from(text);

async function startAlone(t: Test) {
  const plan = await planCluster(1, {}, { onRamDisk: true });
  t.teardown(() => plan.clean());
  const [one] = plan.members;
  if (!one) throw new Error('no member');
  const first = await startMember(one);
  await first.ready;
  const client = connect(plan.endpoints[0] ?? '');
  return { plan, one, first, client };
}

t.test(
  'a member added to a single-member cluster joins, gets the data, and is still a member after a restart',
  async (t) => {
    const { plan, one, first, client } = await startAlone(t);
    for (let i = 0; i < 20; i++) await client.kv.Put({ key: key(`k${i}`), value: key('v') });

    const { member, id } = await addMember(client, await planNewcomer(plan, 'two'));
    const second = await startMember(member);
    await second.ready;
    t.equal(second.status().memberId, id);
    t.equal(second.status().clusterId, first.status().clusterId);
    const other = connect(`127.0.0.1:${member.clientPort}`);
    t.equal((await other.kv.Range({ key: key('k19') })).kvs.length, 1);
    await other.kv.Put({ key: key('x'), value: key('from the newcomer') });
    const { members } = await other.cluster.MemberList({ linearizable: true });
    t.strictSame(members.map(({ name, isLearner }) => `${name} ${isLearner}`).toSorted(), ['m1 false', 'two false']);

    await second.close();
    await first.close();
    const again = await Promise.all([startMember(one), startMember(member)]);
    await Promise.all(again.map((store) => store.ready));
    t.equal((await client.kv.Range({ key: key('x') })).kvs.length, 1);
    await until(() => again.some((store) => store.status().isLeader));
    client.close();
    other.close();
    await Promise.all(again.map((store) => store.close()));
  },
);

t.test(
  'a single-member cluster drops old log entries from memory, so a joining member receives a snapshot',
  async (t) => {
    const { plan, first, client } = await startAlone(t);
    await client.kv.Put({ key: key('early'), value: key('v') });
    // Force the applied state to disk with a physical compaction, which responds only once that state is durable.
    const { header } = await client.kv.Put({ key: key('later'), value: key('v') });
    await client.kv.Compact({ revision: header?.revision ?? 0, physical: true });
    await client.kv.Put({ key: key('large'), value: Buffer.alloc(1024 * 1024) });

    const { member } = await addMember(client, await planNewcomer(plan, 'two'));
    const logged: string[] = [];
    const second = await startMember(member, { logger: { ...silentLogger, info: (line) => void logged.push(line) } });
    await second.ready;
    const other = connect(`127.0.0.1:${member.clientPort}`);
    t.equal((await other.kv.Range({ key: key('early') })).kvs.length, 1);
    t.ok(logged.includes('installed a snapshot'));
    client.close();
    other.close();
    await Promise.all([first.close(), second.close()]);
  },
);
