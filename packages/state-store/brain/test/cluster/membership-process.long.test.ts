/** The members of a cluster change under load, while members are killed: as real processes. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { fromUnsignedId } from '@flotilla/wire';
import { ignoreTransient, stopProcess, until } from '../support/cluster.ts';
import { addMember, planNewcomer } from '../support/growing.ts';
import { findMissingKeys, openLive, startWriting } from '../support/live-cluster.ts';

t.test(
  'three members grow to five and shrink to one under load, and nothing acknowledged is lost',
  fullSizeOnly,
  async (t) => {
    const live = await openLive(t, 3);
    const writing = startWriting(t, live);
    await live.grow('n1');
    await live.grow('n2');
    t.equal(await live.names(), 'm1 m2 m3 n1 n2');
    const grown = writing.acknowledged.length;
    t.ok(grown > 0);
    // A member removes itself; then the leader is removed, then any member that is left.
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

t.test('kill -9 of everybody between the steps of a change is recovered from', async (t) => {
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
  // Added, not started; then started, and killed while it gets its snapshot; then a learner; then a voter.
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
  // The removal may or may not have been decided before they died.
  const names = await live.names();
  t.ok(['m1 m2 m3 n1', 'm2 m3 n1'].includes(names), names);
  t.strictSame(await findMissingKeys(live, writing.acknowledged), []);
});
