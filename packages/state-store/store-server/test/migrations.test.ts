/**
 * Tests the rules by which a member migrates, on directories that are turned back into an earlier format. The upgrade
 * tests of the whole repository open directories that earlier builds really wrote.
 */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Logger, crc32, silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type Store, restoreMember, storeSettings } from '@flotilla/store-server';
import { startStore as startEmbedded } from '@flotilla/store-server/embedded';
import t, { type Test } from 'tap';
import { type MemberPlan, connect, planCluster, startMember } from './support/cluster.ts';
import { addMember, planNewcomer } from './support/growing.ts';

type Stopped = Pick<MemberPlan, 'dataDir'>;

const slots = [0, 4096];

function readFormats({ dataDir }: Stopped): readonly number[] {
  return slots.map((at) => readFileSync(join(dataDir, 'witness')).readUInt32LE(at + 8));
}

function loseIdentity({ dataDir }: Stopped): void {
  for (const name of ['identity', 'identity.copy']) rmSync(join(dataDir, name));
}

function turnBack(member: Stopped, format: 0 | 1): void {
  const witness = readFileSync(join(member.dataDir, 'witness'));
  for (const at of slots) {
    witness.writeUInt32LE(1, at + 8);
    witness.writeUInt32LE(crc32(witness.subarray(at, at + 92)), at + 92);
  }
  writeFileSync(join(member.dataDir, 'witness'), witness);
  if (format === 0) loseIdentity(member);
}

const hasIdentity = ({ dataDir }: MemberPlan): boolean => existsSync(join(dataDir, 'identity'));

/** Returns a running cluster in which every member has one key. */
async function openCluster(t: Test, size: number) {
  const plan = await planCluster(size);
  const running: Store[] = [];
  const warnings: string[] = [];
  const warn: Logger['warn'] = (message) => void warnings.push(message);
  const stopAll = () => Promise.all(running.splice(0).map((store) => store.close()));
  t.teardown(() => stopAll().then(plan.clean));
  const start = async (member: MemberPlan, flags: MemberPlan['options'] = {}): Promise<Store> => {
    const store = await startMember(
      { ...member, options: { ...member.options, ...flags } },
      { logger: { ...silentLogger, warn } },
    );
    running.push(store);
    return store;
  };
  /** Returns the number of keys in each member, once it serves. */
  const serve = (members: readonly MemberPlan[], flags: MemberPlan['options'] = {}) =>
    Promise.all(
      members.map(async (member) => {
        const store = await start(member, flags);
        await Promise.race([store.ready, store.stopped]);
        return store.member.machine.store.keyCount;
      }),
    );
  await serve(plan.members);
  const client = connect(plan.endpoints[0] ?? '');
  t.teardown(() => client.close());
  await client.kv.Put({ key: Buffer.from('key') });
  await until(() => running.every(({ member }) => member.machine.store.keyCount === 1));
  const [m1, m2, m3] = plan.members as [MemberPlan, MemberPlan, MemberPlan];
  return { plan, m1, m2, m3, client, start, serve, stopAll, warnings };
}

for (const format of [0, 1] as const) {
  t.test(`a sole voter migrates from format ${format}, and then notices the loss of its identity`, async (t) => {
    const { m1, start, serve, stopAll } = await openCluster(t, 1);
    await stopAll();
    const names = readdirSync(m1.dataDir);
    turnBack(m1, format);
    t.strictSame(await serve([m1], { 'initial-cluster-token': 'changed' }), [1]);
    t.strictSame(readFormats(m1), [2, 2]);
    t.strictSame(readdirSync(m1.dataDir), names);
    await stopAll();
    loseIdentity(m1);
    await t.rejects(start(m1), { code: 'DATA_MISSING', message: /identity is missing/ });
  });
}

t.test('three members of format 0 migrate one at a time, and the first waits in its old format', async (t) => {
  const { m1, m2, m3, start, serve, stopAll, warnings } = await openCluster(t, 3);
  await stopAll();
  for (const member of [m1, m2, m3]) turnBack(member, 0);
  await start(m1);
  await until(() => warnings.includes('waiting for the other members to be upgraded'));
  await stopAll();
  t.strictSame([readFormats(m1), hasIdentity(m1)], [[1, 1], false]);
  t.strictSame(await serve([m1, m2]), [1, 1]);
  t.strictSame(await serve([m3]), [1]);
  t.strictSame([m1, m2, m3].flatMap(readFormats), [2, 2, 2, 2, 2, 2]);
});

t.test('members of format 0 migrate under new names and at new peer ports', async (t) => {
  const { plan, stopAll, serve } = await openCluster(t, 3);
  await stopAll();
  const moved = await Promise.all(plan.members.map(({ name }) => planNewcomer(plan, `new-${name}`)));
  const list = (members: readonly MemberPlan[]): string =>
    members.map(({ peerPort }, i) => `new-m${i + 1}=http://127.0.0.1:${peerPort}`).join();
  const renamed = plan.members.map((member, i) => {
    turnBack(member, 0);
    const own = { name: `new-${member.name}`, 'listen-peer-urls': [`http://127.0.0.1:${moved[i]?.peerPort}`] };
    return { ...member, options: { ...member.options, ...own } };
  });
  const flags = { 'initial-cluster': list(plan.members), 'peer-url-overrides': list(moved) };
  t.strictSame(await serve(renamed, flags), [1, 1, 1]);
});

t.test('an embedded store of format 0 migrates', async (t) => {
  const options = { members: 3, dataDir: t.testdir() };
  /** Returns the store's revision after one more write. */
  const write = async (): Promise<string | undefined> => {
    const store = await startEmbedded(options);
    const client = connect(store.endpoints[0] ?? '');
    const { header } = await client.kv.Put({ key: Buffer.from('key') });
    client.close();
    await store.close();
    return header?.revision?.toString();
  };
  await write();
  const members = ['m1', 'm2', 'm3'].map((name) => ({ dataDir: join(options.dataDir, name) }));
  for (const member of members) turnBack(member, 0);
  for (const name of ['founded', 'lock']) rmSync(join(options.dataDir, name), { recursive: true });
  t.equal(await write(), '3');
  t.strictSame(members.flatMap(readFormats), [2, 2, 2, 2, 2, 2]);
});

t.test('a member of format 1 that has lost its identity gets none beside a peer with a history', async (t) => {
  const { m1, m2, m3, start, stopAll } = await openCluster(t, 3);
  await stopAll();
  for (const member of [m1, m2]) turnBack(member, 0);
  turnBack(m3, 1);
  await start(m3);
  for (const member of [m1, m2]) {
    await t.rejects((await start(member)).stopped, {
      code: 'DATA_MISSING',
      message: /no identity files.*etcdctl member remove/,
    });
    t.notOk(hasIdentity(member));
  }
});

t.test('a sole voter that has lost its identity does not serve beside a learner with a history', async (t) => {
  const { plan, m1, client, start, serve, stopAll } = await openCluster(t, 1);
  const { member: learner } = await addMember(client, await planNewcomer(plan, 'm2'), { isLearner: true });
  await serve([learner]);
  await stopAll();
  turnBack(m1, 0);
  await start(learner);
  const store = await start(m1);
  const { term } = store.status();
  await t.rejects(store.stopped, { code: 'DATA_MISSING' });
  t.equal(store.member.raft.term, term, 'it has not campaigned');
});

t.test('a member of format 0 whose peers are gone for good continues with --force-new-cluster', async (t) => {
  const { m1, serve, stopAll } = await openCluster(t, 3);
  await stopAll();
  turnBack(m1, 0);
  t.strictSame(await serve([m1], { 'force-new-cluster': true }), [1]);
  t.strictSame(readFormats(m1), [2, 2]);
});

t.test('a restore does not take a directory of format 0 for what a failed restore has left', async (t) => {
  const { m1, stopAll } = await openCluster(t, 1);
  await stopAll();
  turnBack(m1, 0);
  writeFileSync(join(m1.dataDir, 'restoring'), '');
  const restoring = restoreMember(storeSettings(m1.options), { file: 'unused', logger: silentLogger });
  await t.rejects(restoring, { code: 'DATA_DIRECTORY' });
});
