/** Tests membership changes under write load and while members are killed, with members as real processes. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { fromUnsignedId } from '@flotilla/wire';
import { ignoreTransient, stopProcess } from '../support/cluster.ts';
import { addMember, planNewcomer } from '../support/growing.ts';
import { findMissingKeys, openLive, startWriting } from '../support/live-cluster.ts';

t.test(
  'a cluster grows from three members to five and shrinks to one under load without losing an acknowledged write',
  fullSizeOnly,
  async (t) => {
    const live = await openLive(t, 3);
    const writing = startWriting(t, live);
    await live.grow('n1');
    await live.grow('n2');
    t.equal(await live.names(), 'm1 m2 m3 n1 n2');
    const grown = writing.acknowledged.length;
    t.ok(grown > 0);
    // First a member removes itself, then the leader is removed, and then all remaining members but one.
    await live.shrink('m1', { through: 'm1' });
    await live.shrink((await live.leader()).plan.name);
    for (const name of [...live.members.keys()].slice(1)) await live.shrink(name);
    t.equal(live.members.size, 1);
    t.equal(await live.names(), [...live.members.keys()].join());
    const shrunk = writing.acknowledged.length;
    await until(() => writing.acknowledged.length > shrunk + 100);
    await writing.stop();
    t.ok(shrunk > grown);
    t.strictSame(await findMissingKeys(live, writing.acknowledged), []);

    const [last] = live.members.values();
    if (!last) throw new Error('nobody is left');
    await stopProcess(last.process);
    live.start(last.plan);
    t.strictSame(await findMissingKeys(live, writing.acknowledged), [], 'nor after a restart of the one that is left');
  },
);

t.test('a cluster recovers from kill -9 of all members between the steps of a membership change', async (t) => {
  const live = await openLive(t, 3);
  const writing = startWriting(t, live);
  const { member, id } = await addMember(live.get('m1').client, await planNewcomer(live.plan, 'n1'), {
    isLearner: true,
  });
  const killAll = async (): Promise<void> => {
    await Promise.all([...live.members.values()].map(({ process }) => stopProcess(process)));
    for (const { plan } of live.members.values()) live.start(plan);
    await live.any();
  };
  // Kill all members at each stage of the new member: added but not started, receiving its snapshot, and promoted to
  // voter.
  await killAll();
  t.equal(await live.names(), '? m1 m2 m3');
  live.start(member);
  await killAll();
  await live.get('n1').process.ready;
  t.equal(await live.names(), 'm1 m2 m3 n1?');
  await live.promote(id);
  await killAll();
  t.equal(await live.names(), 'm1 m2 m3 n1');
  const removal = live.get('m2').client.cluster.MemberRemove({ ID: fromUnsignedId(await live.idOf('m1')) });
  await Promise.all([removal.catch(ignoreTransient()), killAll()]);
  await writing.stop();
  // The removal may or may not have been committed before the members were killed.
  const names = await live.names();
  t.ok(['m1 m2 m3 n1', 'm2 m3 n1'].includes(names), names);
  t.strictSame(await findMissingKeys(live, writing.acknowledged), []);
});
