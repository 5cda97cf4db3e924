/** Starts real members whose applied state is damaged, with and without a log that can rebuild it. */
import { readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import type { Store, StoreOptionValues } from '@flotilla/store-server';
import {
  type MemberPlan,
  connect,
  planCluster,
  spawnMember,
  startAll,
  startMember,
  stopProcess,
} from './support/cluster.ts';

const writes = 40;

/** Returns a stopped cluster that has had some writes, and its first member. */
async function prepare(t: Test, size: number, flags: Partial<StoreOptionValues> = {}) {
  const plan = await planCluster(size, flags);
  const running: Store[] = [...(await startAll(plan, { segmentBytes: 32 * 1024 }))];
  const stopAll = () => Promise.all(running.splice(0).map((store) => store.close()));
  t.teardown(() => stopAll().then(plan.clean));
  const client = connect(plan.endpoints[0] ?? '');
  for (let i = 0; i < writes; i++) {
    await client.kv.Put({ key: Buffer.from(`key ${i % 10}`), value: Buffer.alloc(4000, i) });
    await running[0]?.member.machine.state.flush();
  }
  client.close();
  await stopAll();
  const member = plan.members[0] as MemberPlan;
  const restart = async (): Promise<Store> => {
    running.push(...(await startAll(plan)));
    return running[0] as Store;
  };
  return { member, state: join(member.dataDir, 'state'), restart, stopAll };
}

const generation = 'generation-000001';
const damages: Record<string, (state: string) => void> = {
  'has lost a LevelDB log': (state) => {
    const logs = readdirSync(join(state, generation)).filter((name) => name.endsWith('.log'));
    for (const name of logs) writeFileSync(join(state, generation, name), '');
  },
  'has an unreadable manifest': (state) => writeFileSync(join(state, generation, 'CURRENT'), 'damaged'),
  'has lost the record of its generation': (state) => rmSync(join(state, 'current')),
};

for (const [what, damage] of Object.entries(damages)) {
  t.test(`a single member whose state ${what} rebuilds it, and keeps the damaged files`, async (t) => {
    const { state, restart, stopAll } = await prepare(t, 1);
    for (const round of [1, 2]) {
      damage(state);
      writeFileSync(join(state, 'note'), `round ${round}`);
      const { store } = (await restart()).member.machine;
      t.match(store, { revision: 1 + writes, keyCount: 10 });
      await stopAll();
      t.ok(readdirSync(`${state}.damaged-${round}`).includes(generation));
      t.equal(readFileSync(`${state}.damaged-${round}/note`, 'utf8'), `round ${round}`);
    }
  });
}

t.test('a member of three whose state directory is gone rebuilds it, with its members', async (t) => {
  const { state, restart } = await prepare(t, 3);
  rmSync(state, { recursive: true });
  const { store } = (await restart()).member.machine;
  t.equal(store.revision, 1 + writes);
  await until(() => [...store.membership.members.values()].filter(({ name }) => name !== '').length === 3);
});

t.test('a member whose log was compacted refuses a damaged state, and leaves it in place', async (t) => {
  const { member, state } = await prepare(t, 1, { 'snapshot-count': 5, 'snapshot-catchup-entries': 5 });
  rmSync(join(state, 'current'));
  const before = readdirSync(member.dataDir, { recursive: true });
  await t.rejects(startMember(member), { code: 'STATE_DAMAGED' });
  t.strictSame(readdirSync(member.dataDir, { recursive: true }), before);
});

t.test('a second process does not move the damaged state of a running member', async (t) => {
  const { member, state } = await prepare(t, 1);
  const first = spawnMember(member);
  try {
    await first.ready;
    rmSync(join(state, 'current'));
    const anyPort = ['http://127.0.0.1:0'];
    const options = { ...member.options, 'listen-client-urls': anyPort, 'listen-peer-urls': anyPort };
    await t.rejects(startMember({ ...member, options }), { code: 'STATE_LOCKED' });
    t.strictSame(readdirSync(state), [generation]);
  } finally {
    await stopProcess(first);
  }
});
