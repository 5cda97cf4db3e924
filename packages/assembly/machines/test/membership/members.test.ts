/**
 * Tests changes to the store's membership. Keys and leases are kept in a real store, while the member list is faked.
 */
import { once } from 'node:events';
import { configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { listKeys, startStore } from '@flotilla/backup/test/support/store';
import { OperatingError } from '@flotilla/base';
import { createPollingClock, createSteppedClock } from '@flotilla/base/test/support/clocks';
import { writeMachineRecord } from '@flotilla/cluster';
import type { EtcdClient, Member } from '@flotilla/store-client';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { observeMembers } from '../../dist/components/store-report.js';
import {
  type OwnMember,
  type StoreAdmin,
  addLearner,
  checkRemoval,
  markCandidate,
  promoteLearners,
  removeLearner,
  removeMember,
  withMembersLock,
} from '../../dist/membership/members.js';
import { faultTolerance, removalProblem } from '../../dist/membership/voters.js';
import { createContext, serverRecord, signal, startKind } from '../support/bench.ts';

const real = await startStore(t);
const urlOf = (name: string): string => `https://${name}.example:2380`;
const own = (name: string) => ({ name, peerUrl: urlOf(name) });
let lastId = 0n;

/**
 * Creates a store with a fake member list from a compact notation. `a` is a voter, `a?` is a learner, and `a!` is a
 * learner whose join is complete. A member with a capital letter does not respond, and `-a?` is a learner that has not
 * started.
 */
async function storeWith(description: string) {
  await real.kv.deleteRange({ key: '/', rangeEnd: '0' });
  const words = description.split(' ');
  let members = words.map((word): Member => {
    const name = word.replace(/\W/g, '').toLowerCase();
    const clientUrls = /[A-Z-]/.test(word) ? [] : real.endpoints;
    return {
      id: ++lastId,
      name: word.startsWith('-') ? '' : name,
      isLearner: /[?!]/.test(word),
      peerUrls: [urlOf(name)],
      clientUrls,
    };
  });
  const change = (id: bigint, fields: Partial<Member>) =>
    Promise.resolve((members = members.map((one) => (one.id === id ? { ...one, ...fields } : one))));
  const cluster = {
    memberList: () => Promise.resolve(members),
    memberAdd: (added: Member) =>
      Promise.resolve((members = [...members, { ...added, id: ++lastId, name: '', clientUrls: [] }])),
    memberRemove: (id: bigint): Promise<unknown> => Promise.resolve((members = members.filter((one) => one.id !== id))),
    memberPromote: (id: bigint) => change(id, { isLearner: false }),
    memberUpdate: ({ id, peerUrls }: Member) => change(id, { peerUrls }),
  };
  const store = {
    etcd: { ...real, cluster } as unknown as EtcdClient,
    tls: undefined,
    clock: createPollingClock(),
    signal,
  };
  for (const member of members.filter((_, i) => words[i]?.endsWith('!'))) await markCandidate(store, member);
  const show = (): string =>
    members.map(({ name, isLearner, peerUrls }) => (name || `-${peerUrls[0]?.[8]}`) + (isLearner ? '?' : '')).join(' ');
  return { store, cluster, show };
}

const add = (store: StoreAdmin, member: OwnMember) => withMembersLock(store, (locked) => addLearner(locked, member));
const loseLock = async () =>
  real.lease.revoke((await real.kv.range({ key: '/flotilla/members/lock' })).kvs[0]?.lease ?? 0n);

t.test('no member is added, promoted or removed after the membership lock is lost', async (t) => {
  const changes = [
    (store: StoreAdmin) => add(store, own('d')),
    promoteLearners,
    (store: StoreAdmin) => removeMember(store, 'b'),
  ];
  for (const change of changes) {
    const { store, cluster, show } = await storeWith('a b! c!');
    const { memberList } = cluster;
    cluster.memberList = () => loseLock().then(memberList);
    t.match([await describeFailure(change(store)), show()], [/^MEMBERS_LOCK_LOST/, /^a b\? c\?$/]);
  }
});

t.test('work under the membership lock is aborted when its lease ends', async (t) => {
  const { store } = await storeWith('a');
  const work = withMembersLock(store, async (locked) => {
    await Promise.all([once(locked.signal, 'abort'), loseLock()]);
    locked.signal.throwIfAborted();
  });
  await t.rejects(work, { code: 'MEMBERS_LOCK_LOST' });
});

t.test(
  'addLearner replaces learners left by earlier joins, and rejects a name or peer URL that a voter already has',
  async (t) => {
    const { store, show } = await storeWith('a b? -x? c!');
    t.equal(await add(store, own('c')), `a=${urlOf('a')},b=${urlOf('b')},c=${urlOf('c')}`);
    t.strictSame([show(), await listKeys(real)], ['a b? -c?', []]);
    const exists = `MEMBER_EXISTS: the store still has the member a at ${urlOf('a')}: if that machine is gone, run \`flotilla node remove a\` on a server`;
    for (const clash of [
      { ...own('z'), name: 'a' },
      { ...own('a'), name: 'z' },
    ])
      t.equal(await describeFailure(add(store, clash)), exists);
  },
);

t.test('removeLearner removes only the learner that belongs to the given machine', async (t) => {
  const { store, show } = await storeWith('a b? -c?');
  for (const other of [own('a'), { ...own('b'), name: 'z' }, { ...own('z'), name: 'b' }])
    await removeLearner(store, other);
  t.equal(show(), 'a b? -c?');
  for (const name of ['b', 'c']) await removeLearner(store, own(name));
  t.equal(show(), 'a');
});

t.test('promoteLearners promotes only learners that have completed their join and are responding', async (t) => {
  const cases = {
    'a b!': 'a b?',
    'a b! c!': 'a b c',
    'a b! c?': 'a b? c?',
    'a b! C!': 'a b? c?',
    'a b c! d!': 'a b c d?',
    'a b c d! e! f!': 'a b c d e f?',
  };
  for (const [before, after] of Object.entries(cases)) {
    const { store, show } = await storeWith(before);
    await promoteLearners(store);
    t.equal(show(), after, before);
  }
  t.equal((await listKeys(real)).length, 1, 'only the remaining learner is still a candidate');
});

t.test('removeMember removes a store member only if the remaining members keep their quorum', async (t) => {
  const unsafe = (why: string) => `REMOVAL_UNSAFE: a can't be removed: ${why}`;
  const alone = unsafe("it is the store's only voter, and no other server answers");
  const depends = (who: string) =>
    unsafe(`the store would depend on ${who} not answer: bring back or remove the dead servers first`);
  const cases = {
    'a b c': 'b c',
    'A b c': 'b c',
    'b a?': 'b',
    'a b!': 'b',
    'a b c d!': 'b c d?',
    'A b c d E': 'b c d e',
    a: alone,
    'a b?': alone,
    'a B!': alone,
    'a B c': depends('b, which does'),
    'A B c': depends('b, which does'),
    'a b c D E': depends('d, e, which do'),
  };
  for (const [before, after] of Object.entries(cases)) {
    const { store, show } = await storeWith(before);
    const checked = await describeFailure(checkRemoval(store, 'a'));
    t.equal(checked === 'no failure' && (await removeMember(store, 'a')) ? show() : checked, after, before);
  }
  t.equal(await removeMember((await storeWith('a')).store, 'z'), false);
  const learner = { isLearner: true } as Member;
  t.equal(removalProblem(learner, { members: [learner], answering: [] }), undefined);
});

t.test(
  'if the response to a member removal is lost, removeMember succeeds only if the member is no longer listed',
  async (t) => {
    const { store, cluster } = await storeWith('a b c');
    const { memberRemove } = cluster;
    cluster.memberRemove = () => Promise.reject(new OperatingError('ETCD_MEMBER_NOT_FOUND', 'gone'));
    t.equal(await removeMember(store, 'a'), true);
    cluster.memberRemove = () => Promise.reject(new OperatingError('CUT', 'no answer'));
    t.equal(await describeFailure(removeMember(store, 'a')), 'CUT: no answer');
    cluster.memberRemove = (id) => memberRemove(id).then(() => Promise.reject(new Error('no answer')));
    t.equal(await removeMember(store, 'a'), true);
  },
);

t.test("withMembersLock serializes concurrent changes to the store's membership", async (t) => {
  const [{ store }, clock, order] = [await storeWith('a'), createSteppedClock(), [] as string[]];
  let second: Promise<unknown> | undefined;
  await withMembersLock(store, async () => {
    t.strictSame(await listKeys(real), ['/flotilla/members/lock']);
    second = withMembersLock({ ...store, clock }, () => Promise.resolve(order.push('second')));
    await Promise.race([clock.asleep(), second]);
    order.push('first');
  });
  await clock.wake();
  await second;
  t.strictSame([order, await listKeys(real)], [['first', 'second'], []]);
});

t.test('withMembersLock and a server of the previous version exclude each other', async (t) => {
  const [{ store }, clock, key] = [await storeWith('a'), createSteppedClock(), '/flotilla/members/lock'];
  const { id: lease } = await real.lease.grant({ ttlSeconds: 60 });
  // This transaction is the whole protocol of that version.
  const takeAsEarlierServer = async (): Promise<boolean> => {
    const isFree = { key, target: 'createRevision', result: 'equal', operand: 0 } as const;
    return (await real.kv.txn({ compare: [isFree], success: [{ type: 'put', key, lease }] })).succeeded;
  };
  t.equal(await withMembersLock(store, takeAsEarlierServer), false);
  t.equal(await takeAsEarlierServer(), true);
  const waiting = withMembersLock({ ...store, clock }, () => Promise.resolve('held'));
  t.not(await Promise.race([clock.asleep(), waiting]), 'held');
  await real.lease.revoke(lease);
  await clock.wake();
  t.equal(await waiting, 'held');
});

t.test('faultTolerance counts only voters, not learners, toward the number of tolerated failures', async (t) => {
  const describe = (voters: number, learners: number) =>
    faultTolerance(Array.from({ length: voters + learners }, (_, i) => ({ isLearner: i >= voters })));
  t.equal(describe(2, 0), 'the store has 2 voters, and tolerates no failure until there are three servers');
  t.equal(describe(3, 1), 'the store has 3 voters and 1 learner, and tolerates the failure of 1 server');
  t.equal(describe(5, 2), 'the store has 5 voters and 2 learners, and tolerates the failure of 2 servers');
});

t.test(
  "the member-upkeep component corrects its member's peer URL, and requests promotion once the join is complete",
  async (t) => {
    const [{ store, show, cluster }, { state }, clock] = [
      await storeWith('a b! c?'),
      createContext(t),
      createSteppedClock(),
    ];
    const options = { name: 'c', peerUrl: urlOf('moved'), stateDirectory: state.root };
    const { logger, close } = await startKind(t, 'member-upkeep', options, { clock, admin: store });
    t.equal(await clock.asleep(), 1_000);
    writeMachineRecord(state, { ...serverRecord, isComplete: false });
    await clock.step();
    t.strictSame(
      [show(), logger.take()],
      ['a b? c?', [['info', "updated this member's peer URL", { from: urlOf('c'), to: urlOf('moved') }]]],
    );
    writeMachineRecord(state, serverRecord);
    await clock.step();
    t.equal(show(), 'a b c');
    cluster.memberList = () => Promise.resolve([]);
    await clock.step();
    cluster.memberList = () => Promise.reject(new Error('no leader'));
    await clock.step();
    await close();
    t.strictSame(logger.take(), [['warn', "failed to reconcile this server's member", { reason: 'no leader' }]]);
  },
);

t.test('a store member that has not started yet has no name, so it is reported by its address', async (t) => {
  const { store } = await storeWith('a -b?');
  t.match(await observeMembers(store), [{ name: 'a' }, { name: 'b.example', state: 'down' }]);
});

t.test(
  'the store-report component publishes the sorted list of store members only while its local member is the leader',
  async (t) => {
    const [{ store }, api, clock] = [await storeWith('B? a'), createMemoryServer().client(), createSteppedClock()];
    const expected = [
      { name: 'a', address: 'a.example', isLearner: false, state: 'leader', lag: 0, errors: [] },
      { name: 'b', address: 'b.example', isLearner: true, state: 'down', lag: 0, errors: [] },
    ];
    t.strictSame(await observeMembers(store), expected);
    let leader = 2n;
    const maintenance = { status: () => Promise.resolve({ leader, header: { memberId: 1n } }) };
    const { logger } = await startKind(
      t,
      'store-report',
      {},
      { clock, admin: { api, etcd: { ...store.etcd, maintenance } as unknown as EtcdClient } },
    );
    t.strictSame([await clock.asleep(), await clock.step(), logger.take()], [1_000, 10_000, []]);
    leader = 1n;
    await clock.step();
    await clock.step();
    t.match(logger.lines, [['warn', "failed to publish the store's status", { reason: /not found/ }]]);
    t.equal(logger.lines.length, 1, 'the same failure is logged once');
    const metadata = { namespace: 'kube-system', name: 'flotilla-status' };
    await create(api, configMaps, { metadata });
    await clock.step();
    t.strictSame(JSON.parse((await api.resource(configMaps).get(metadata)).data?.['members'] ?? ''), expected);
    t.equal(logger.lines.length, 1);
  },
);

t.test("a store member's lag is reported only from 100 entries on", async (t) => {
  const [{ store, cluster }, behind, ahead] = [await storeWith('a b'), await startStore(t), await startStore(t)];
  const members = (await cluster.memberList()).map((one, i) => ({
    ...one,
    clientUrls: (i === 0 ? behind : ahead).endpoints,
  }));
  cluster.memberList = () => Promise.resolve(members);
  const lagsAfter = async (writes: number) => {
    await Promise.all(Array.from({ length: writes }, () => ahead.kv.put({ key: 'k' })));
    return (await observeMembers(store)).map(({ lag }) => Math.round(lag / 10) * 10);
  };
  t.strictSame(await lagsAfter(90), [0, 0]);
  t.strictSame(await lagsAfter(20), [110, 0]);
});

t.test('removeMember waits for a store whose members have only just connected, but not for ever', async (t) => {
  const { store, cluster, show } = await storeWith('a b c');
  const { memberRemove } = cluster;
  let refusals = 2;
  cluster.memberRemove = (id) =>
    refusals-- > 0
      ? Promise.reject(new OperatingError('ETCD_UNAVAILABLE', 'etcdserver: unhealthy cluster'))
      : memberRemove(id);
  await removeMember(store, 'a');
  t.equal(show(), 'b c');
  refusals = Infinity;
  await t.rejects(removeMember(store, 'b'), /unhealthy cluster/);
});
