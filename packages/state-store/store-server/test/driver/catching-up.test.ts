/** Tests that a restarted member serves clients only after it has applied the entries committed while it was down. */
import t from 'tap';
import { connect, planCluster, startAll, startMember } from '../support/cluster.ts';

const late = { key: Buffer.from('late') };

t.test(
  'a restarted member serves no client request, not even a serializable read, until it has caught up',
  async (t) => {
    const plan = await planCluster(3);
    t.teardown(plan.clean);
    const [first, second, third] = plan.members;
    const [one, two, three] = await startAll(plan);
    if (!first || !second || !third || !one || !two || !three) throw new Error('three members were planned');
    await three.close();
    const writer = connect(`127.0.0.1:${first.clientPort}`);
    t.teardown(writer.close);
    await writer.kv.Put({ ...late, value: Buffer.from('1') });
    await Promise.all([one.close(), two.close()]);

    const back = await startMember(third);
    t.teardown(back.close);
    const reader = connect(`127.0.0.1:${third.clientPort}`);
    t.teardown(reader.close);
    const local = { ...late, serializable: true };
    await t.rejects(
      reader.kv.Range(local, { timeoutMs: 200, waitForReady: true }),
      { message: /^Deadline exceeded/ },
      'alone it can not know what it has missed, and says nothing',
    );
    const health = await fetch(`http://127.0.0.1:${third.peerPort}/health`);
    t.match(await health.json(), { health: 'false', reason: 'RAFT NO LEADER' }, 'other ports tell why');

    const waiting = reader.kv.Range(local, { waitForReady: true });
    const others = await Promise.all([first, second].map((member) => startMember(member)));
    t.teardown(() => Promise.all(others.map((store) => store.close())));
    t.equal((await waiting).kvs.length, 1, 'its first answer has what it had missed');
  },
);
