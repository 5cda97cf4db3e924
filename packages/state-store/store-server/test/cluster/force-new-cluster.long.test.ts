/**
 * Tests `--force-new-cluster` with real processes: the surviving member of a lost cluster continues alone with all its
 * data.
 */
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { OperatingError, decodeUtf8 } from '@flotilla/base';
import { type Files, storeSettings, createSystemFiles, startStore } from '@flotilla/store-server';
import { fromUnsignedId, openChannel, toId, largestMessageBytes } from '@flotilla/wire';
import {
  type MemberPlan,
  type MemberProcess,
  type TestClient,
  createTestClient,
  planCluster,
  spawnMember,
  startMember,
  stopProcess,
} from '../support/cluster.ts';
import { addMember, planNewcomer, whenHealthy } from '../support/growing.ts';

// Run the tests in parallel, because each has its own cluster and spends most of its time waiting.
t.jobs = 3;

const key = (text: string): Buffer => Buffer.from(text);

interface Started {
  readonly process: MemberProcess;
  readonly client: TestClient;
}

/** Starts a process and a client for each member, and stops them when the test ends. */
async function started(t: Test, ...plans: readonly MemberPlan[]): Promise<readonly Started[]> {
  const members = plans.map((plan) => {
    const process = spawnMember(plan);
    const target = `127.0.0.1:${plan.clientPort}`;
    const client = createTestClient(
      openChannel({ target, maxReceiveBytes: largestMessageBytes, maxReconnectBackoffMs: 100, keepaliveMs: 3_600_000 }),
    );
    t.teardown(async () => {
      client.close();
      await stopProcess(process);
    });
    return { process, client };
  });
  await Promise.all(members.map(({ process }) => process.ready));
  return members;
}

async function startedOne(t: Test, plan: MemberPlan): Promise<Started> {
  const [member] = await started(t, plan);
  if (!member) throw new Error('no member');
  return member;
}

const forced = (plan: MemberPlan): MemberPlan => ({
  ...plan,
  options: { ...plan.options, 'force-new-cluster': true },
});

/** A member's state as a client sees it: ids, revision and key-value pairs. */
interface Holdings {
  readonly id: string;
  readonly cluster: string;
  readonly revision: number;
  readonly pairs: readonly string[];
}

async function holdingsOf({ client }: Pick<Started, 'client'>, options: { serializable: boolean }): Promise<Holdings> {
  const range = { key: key('k'), range_end: key('l'), ...options };
  const { header, kvs } = await client.kv.Range(range, { waitForReady: true });
  const id = (value: Parameters<typeof toId>[0] = 0): string => BigInt.asUintN(64, toId(value)).toString(16);
  return {
    id: id(header?.member_id ?? 0),
    cluster: id(header?.cluster_id ?? 0),
    revision: Number(header?.revision ?? 0),
    pairs: kvs.map(
      (kv) => `${decodeUtf8(kv.key)}=${decodeUtf8(kv.value)}@${Number(kv.mod_revision)}#${Number(kv.lease)}`,
    ),
  };
}

async function membersOf({ client }: Pick<Started, 'client'>): Promise<string> {
  const { members } = await client.cluster.MemberList({ linearizable: true }, { waitForReady: true });
  return members
    .map(({ name, isLearner }) => `${name}${isLearner ? '?' : ''}`)
    .toSorted()
    .join(' ');
}

/**
 * Kills all members except `last`, and then shuts `last` down cleanly. `last` needs a clean shutdown because data that
 * it has served may be durable only on the two other members, and not yet in its own log.
 */
async function stopAll(members: readonly Started[], { last }: { readonly last: Started }): Promise<void> {
  await Promise.all(members.filter((member) => member !== last).map(({ process }) => stopProcess(process)));
  await stopProcess(last.process, 'SIGTERM');
}

/** Writes varied test data: a lease, overwritten keys with and without the lease, and a deletion. */
async function write({ client }: Started): Promise<void> {
  await client.lease.LeaseGrant({ ID: fromUnsignedId(77n), TTL: 3600 }, { waitForReady: true });
  for (let i = 0; i < 20; i++)
    await client.kv.Put({ key: key(`k${i % 7}`), value: key(`${i}`), lease: i % 2 ? 77 : 0 });
  await client.kv.DeleteRange({ key: key('k3') });
}

for (const [options, sample] of sampledTests([{}, { 'snapshot-count': 5, 'snapshot-catchup-entries': 2 }], 2)) {
  const how = 'snapshot-count' in options ? 'with a short log' : 'with the whole log';
  t.test(
    `--force-new-cluster on one survivor of three (${how}) preserves keys, revisions, leases and ids`,
    sample,
    async (t) => {
      const plan = await planCluster(3, options);
      t.teardown(plan.clean);
      const cluster = await started(t, ...plan.members);
      const [first, second] = cluster;
      const [, survivorPlan, otherPlan] = plan.members;
      if (!first || !second || !survivorPlan || !otherPlan) throw new Error('no members');
      await write(first);
      const before = await holdingsOf(second, { serializable: false });
      t.equal(before.pairs.length, 6);
      await stopAll(cluster, { last: second });

      const alone = await startedOne(t, forced(survivorPlan));
      t.ok(alone.process.log.some((line) => line.includes('"warn"') && line.includes('this member continues alone')));
      t.strictSame(await holdingsOf(alone, { serializable: false }), before);
      t.equal(await membersOf(alone), 'm2');
      const { TTL } = await alone.client.lease.LeaseTimeToLive({ ID: fromUnsignedId(77n) });
      t.ok(Number(TTL) > 0, 'the lease lives');
      await alone.client.kv.Put({ key: key('k9'), value: key('alone') });
      await stopProcess(alone.process);

      const again = await startedOne(t, survivorPlan);
      t.notOk(again.process.log.some((line) => line.includes('force-new-cluster')));
      t.equal(await membersOf(again), 'm2', 'a start without the flag is like any other');
      t.match(await holdingsOf(again, { serializable: false }), { id: before.id, revision: before.revision + 1 });

      const newcomer = await addMember(again.client, await planNewcomer(plan, 'new'));
      const grown = await startedOne(t, newcomer.member);
      t.equal(await membersOf(grown), 'm2 new', 'others can be added');
      const [here, there] = [
        await holdingsOf(again, { serializable: false }),
        await holdingsOf(grown, { serializable: false }),
      ];
      t.strictSame(there, { ...here, id: there.id });
      await stopProcess(again.process);
      await stopProcess(grown.process);

      const twice = await startedOne(t, forced(survivorPlan));
      t.equal(await membersOf(twice), 'm2', 'with the flag, they are gone again');
      t.strictSame(await holdingsOf(twice, { serializable: false }), here);
    },
  );
}

t.test(
  '--force-new-cluster keeps log entries that are not known to be committed, since they may have been acknowledged',
  async (t) => {
    // A long election timeout keeps the leader from stepping down between the loss of its followers and the last put.
    const plan = await planCluster(3, { 'election-timeout': 5000 });
    t.teardown(plan.clean);
    const cluster = await started(t, ...plan.members);
    const statuses = await Promise.all(cluster.map(({ client }) => client.maintenance.Status({})));
    const at = statuses.findIndex(({ leader, header }) => leader.equals(header?.member_id ?? 0));
    const [leader, leaderPlan] = [cluster[at], plan.members[at]];
    if (!leader || !leaderPlan) throw new Error('nobody leads');
    await leader.client.kv.Put({ key: key('k1'), value: key('known') });
    for (const member of cluster) if (member !== leader) await stopProcess(member.process);
    // Wait for the put to time out on the server, which happens after the leader has written the entry to its Raft log.
    // A client-side timeout might fire before the entry is written.
    const late = leader.client.kv.Put({ key: key('k2'), value: key('unknown') });
    await t.rejects(late, { message: /request timed out/ }, 'nobody confirms it');
    await stopAll(cluster, { last: leader });

    const alone = await startedOne(t, forced(leaderPlan));
    const { pairs } = await holdingsOf(alone, { serializable: false });
    t.strictSame(
      pairs.map((pair) => pair.replace(/@.*/, '')),
      ['k1=known', 'k2=unknown'],
    );
  },
);

t.test('--force-new-cluster promotes a surviving learner to the only voter', async (t) => {
  const plan = await planCluster(1);
  t.teardown(plan.clean);
  const [member] = plan.members;
  if (!member) throw new Error('no member');
  const voter = await startedOne(t, member);
  await write(voter);
  const { member: learnerPlan } = await addMember(voter.client, await planNewcomer(plan, 'learner'), {
    isLearner: true,
  });
  const learner = await startedOne(t, learnerPlan);
  t.equal(await membersOf(voter), 'learner? m1');
  const before = await holdingsOf(voter, { serializable: false });
  await until(async () => (await holdingsOf(learner, { serializable: true })).revision === before.revision);
  await stopAll([voter, learner], { last: learner });

  const alone = await startedOne(t, forced(learnerPlan));
  t.equal(await membersOf(alone), 'learner');
  const after = await holdingsOf(alone, { serializable: false });
  t.strictSame(after, { ...before, id: after.id });
  await alone.client.kv.Put({ key: key('k9'), value: key('alone') });
});

interface CutFiles extends Files {
  /** Lets all further writes succeed. */
  release(): void;
}

/**
 * Returns real files on which every write after the first `count` fails, to simulate a process that is killed at that
 * point.
 */
function filesUntil(count: number): CutFiles {
  const files = createSystemFiles();
  let left = count;
  return {
    ...files,
    release: () => void (left = Infinity),
    async open(path, mode) {
      const file = await files.open(path, mode);
      return {
        ...file,
        async write(writes) {
          if (--left < 0) throw new Error('killed');
          await file.write(writes);
        },
      };
    },
  };
}

function succeeds(promise: Promise<unknown>): Promise<boolean> {
  return promise.then(
    () => true,
    () => false,
  );
}

t.test(
  "if a member's start with --force-new-cluster is interrupted at any disk write, restarting with that flag completes the recovery",
  async (t) => {
    const plan = await planCluster(3);
    t.teardown(plan.clean);
    const cluster = await started(t, ...plan.members);
    const [, survivor] = cluster;
    const [, survivorPlan] = plan.members;
    if (!survivor || !survivorPlan) throw new Error('no members');
    await write(survivor);
    const before = await holdingsOf(survivor, { serializable: false });
    await stopAll(cluster, { last: survivor });
    const image = join(plan.directory, 'image');
    await cp(survivorPlan.dataDir, image, { recursive: true });
    const seen = new Set<string>();
    let endsBefore = true;
    for (let writes = 0; endsBefore; writes++) {
      await rm(survivorPlan.dataDir, { recursive: true });
      await cp(image, survivorPlan.dataDir, { recursive: true });
      const files = filesUntil(writes);
      endsBefore = await startMember(forced(survivorPlan), { files }).then(
        async (store) => {
          const hasStarted = await succeeds(Promise.race([store.ready, store.stopped]));
          files.release();
          await store.close();
          return !hasStarted;
        },
        () => true,
      );
      // After an interrupted start with `--force-new-cluster`, the member must still start without that flag, either in
      // the old cluster or already alone.
      const plain = await startMember(survivorPlan);
      const client = createTestClient(
        openChannel({ target: `127.0.0.1:${survivorPlan.clientPort}`, maxReceiveBytes: largestMessageBytes }),
      );
      const { memberCount } = plain.status();
      seen.add(memberCount === 1 ? 'alone' : 'not alone');
      if (memberCount === 1) await plain.ready;
      await plain.close();
      const again = await startMember(forced(survivorPlan));
      await again.ready;
      t.equal(await membersOf({ client }), 'm2', `cut before write ${writes}`);
      t.strictSame(await holdingsOf({ client }, { serializable: false }), before);
      client.close();
      await again.close();
    }
    t.strictSame([...seen].toSorted(), ['alone', 'not alone']);
  },
);

async function rejection(plan: MemberPlan): Promise<string> {
  try {
    const store = await startMember(forced(plan));
    await store.close();
  } catch (error) {
    if (error instanceof OperatingError) return `${error.code} ${error.message}`;
    throw error;
  }
  return 'started';
}

t.test(
  "--force-new-cluster is refused for a member that has no data or never received the cluster's state",
  async (t) => {
    const plan = await planCluster(1, { 'strict-reconfig-check': false });
    t.teardown(plan.clean);
    const [member] = plan.members;
    if (!member) throw new Error('no member');
    t.match(await rejection(member), /^FORCE_REFUSED .*contains no member data/);
    const voter = await startedOne(t, member);
    t.equal(await membersOf(voter), 'm1', 'nothing was begun: the cluster can be');
    await stopProcess(voter.process);

    const newcomer = await planNewcomer(plan, 'new');
    const { 'initial-cluster': _, ...options } = newcomer.options;
    const settings = storeSettings({ ...options, 'initial-cluster-state': 'new' });
    // Create a data directory for a member that has an id but has never received a snapshot.
    const waiting = await startStore({
      settings: { ...settings, membership: { ...settings.membership, isInitial: false } },
    });
    await waiting.close();
    t.match(await rejection({ ...newcomer, options }), /^FORCE_REFUSED .*never received the cluster's data/);
  },
);

t.test('--force-new-cluster is refused for a member that was removed from its cluster', async (t) => {
  const plan = await planCluster(3);
  t.teardown(plan.clean);
  const cluster = await started(t, ...plan.members);
  const [first, , third] = cluster;
  const [, , thirdPlan] = plan.members;
  if (!first || !third || !thirdPlan) throw new Error('no members');
  const { id } = await holdingsOf(third, { serializable: true });
  await whenHealthy(() => first.client.cluster.MemberRemove({ ID: fromUnsignedId(BigInt(`0x${id}`)) }));
  await third.process.exited;
  t.match(await rejection(thirdPlan), /^MEMBER_REMOVED/);
});
