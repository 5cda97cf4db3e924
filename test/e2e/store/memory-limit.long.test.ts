/**
 * Tests the memory bound of docs/guides/operate-the-store.md. Three members with 50 MB of live data and automatic
 * compaction each run in a cgroup of 512 MB without swap. They take puts as fast as they can and serve slow watchers,
 * while a follower is repeatedly killed and catches up from a snapshot, which it receives slowly.
 */
import { randomBytes } from 'node:crypto';
import { statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import {
  cgroupJoinFiles,
  childCgroup,
  createCgroup,
  delegatedCgroup,
  readCgroupFile,
  removeCgroup,
  writeCgroupFile,
} from '@flotilla/linux';
import {
  type MemberPlan,
  connect,
  ignoreTransient,
  planCluster,
  spawnMember,
  stopProcess,
} from '@flotilla/store-server/test/support/cluster';
import { openWatch } from '@flotilla/store-server/test/support/watch-client';
import { clampInteger } from '@flotilla/wire';
import t from 'tap';

const limitBytes = 512e6;
const keyCount = 50_000;
const valueBytes = 1000;
const writersPerMember = 300;
const shortLog = { 'snapshot-count': 1000, 'snapshot-catchup-entries': 1000 };
/** `missedPuts` is at least twice the number of entries after which a leader compacts its log. */
const { loadMs, retention, restMs, stallMs, missedPuts, flags } = sized({
  small: { loadMs: 1, retention: '2s', restMs: 0, stallMs: 1_000, missedPuts: 6_000, flags: shortLog },
  full: { loadMs: 600_000, retention: '10s', restMs: 30_000, stallMs: 15_000, missedPuts: 30_000, flags: {} },
});

const parent = delegatedCgroup().filter(({ controllers }) => controllers.includes('memory'));
const tmpfsType = 0x01021994;
const skip =
  (parent.length === 0 && 'this user cannot create a memory cgroup') ||
  (statfsSync(tmpdir()).type === tmpfsType && 'TMPDIR is a tmpfs, whose files would count as memory');

const noise = randomBytes(1 << 20);
const allKeys = { key: Buffer.from('k'), range_end: Buffer.from('l') };
const tolerate = ignoreTransient();
const killedByTest = new WeakSet<object>();

/** Returns the put with this number. Values differ, so that LevelDB cannot compress them. */
function buildPut(number: number) {
  const start = (number * valueBytes) % (noise.length - valueBytes);
  return { key: Buffer.from(`k${(number * 7919) % keyCount}`), value: noise.subarray(start, start + valueBytes) };
}

function startLimitedMember(plan: MemberPlan) {
  const cgroup = childCgroup(parent, `flotilla-test-${process.pid}-${plan.name}`);
  createCgroup(cgroup);
  for (const file of ['memory.max', 'memory.limit_in_bytes']) writeCgroupFile(cgroup, file, limitBytes);
  for (const file of ['memory.swap.max', 'memory.swappiness']) writeCgroupFile(cgroup, file, 0);
  const launcher = ['sh', '-c', 'echo 0 >"$0" && exec "$@"', ...cgroupJoinFiles(cgroup)];
  const spawn = () => spawnMember({ ...plan, launcher });
  const client = connect(`127.0.0.1:${plan.clientPort}`);
  return { plan, cgroup, spawn, client, process: spawn(), peakBytes: 0, events: 0 };
}

type Member = ReturnType<typeof startLimitedMember>;

const countLines = (members: readonly Member[], text: string): number =>
  members.flatMap((member) => member.process.log).filter((line) => line.includes(text)).length;

/** Starts the writers and a slow watcher on each member. `waitFor` throws if one of them has failed or a member has died. */
function startLoad(members: readonly Member[]) {
  const progress = { sent: 0, acknowledged: 0, revision: 0, isOver: false };
  const failures: unknown[] = [];
  const repeat = async (step: () => Promise<void>): Promise<void> => {
    while (!progress.isOver)
      await step().catch((error: unknown) => {
        tolerate(error);
        return delay(1000);
      });
  };
  const write = async ({ client }: Member): Promise<void> => {
    const { header } = await client.kv.Put(buildPut(progress.sent++));
    progress.acknowledged++;
    progress.revision = Math.max(progress.revision, clampInteger(header?.revision));
  };
  const watchSlowly = async (member: Member): Promise<void> => {
    const client = connect(`127.0.0.1:${member.plan.clientPort}`);
    const watch = openWatch(client);
    try {
      watch.create({ ...allKeys, prev_kv: true });
      while (!progress.isOver) {
        const [response] = await watch.next();
        if (!response || response.canceled) return;
        member.events += response.events.length;
        await delay(200);
      }
    } finally {
      client.close();
    }
  };
  const samplePeak = async (member: Member): Promise<void> => {
    const [, bytes = 0] = /^(?:rss|anon) (\d+)/m.exec(readCgroupFile(member.cgroup, 'memory.stat')) ?? [];
    member.peakBytes = Math.max(member.peakBytes, Number(bytes));
    await delay(100);
  };
  const steps = [watchSlowly, samplePeak, ...Array.from({ length: writersPerMember }, () => write)];
  const running = Promise.all(members.flatMap((member) => steps.map((step) => repeat(() => step(member)))));
  running.catch((error: unknown) => failures.push(error));
  const check = (): void => {
    for (const {
      plan,
      process: { child, log },
    } of members) {
      const end = child.exitCode ?? child.signalCode;
      if (end !== null && !killedByTest.has(child))
        throw new Error(`${plan.name} ended with ${end}:\n${log.slice(-20).join('\n')}`);
    }
    if (failures.length > 0) throw failures[0];
  };
  const waitFor = (what: string, probe: () => boolean | Promise<boolean>): Promise<void> =>
    until(what, () => {
      check();
      return probe();
    });
  return { progress, running, waitFor };
}

async function findFollower(members: readonly Member[]): Promise<Member | undefined> {
  const statuses = await Promise.all(members.map(({ client }) => client.maintenance.Status({}).catch(tolerate)));
  return members[statuses.findIndex((status) => status && String(status.leader) !== String(status.header?.member_id))];
}

async function catchUpFollower(members: readonly Member[], { progress, waitFor }: ReturnType<typeof startLoad>) {
  const follower = await until(() => findFollower(members));
  killedByTest.add(follower.process.child);
  await stopProcess(follower.process);
  const target = progress.acknowledged + missedPuts;
  await waitFor('the others have compacted their logs', () => progress.acknowledged >= target);
  follower.process = follower.spawn();
  const sentBefore = countLines(members, 'sending a snapshot');
  await waitFor('the leader sends a snapshot', () => countLines(members, 'sending a snapshot') > sentBefore);
  // The follower runs just often enough to keep its connections, so the leader must retain its log all the while.
  for (const endMs = performance.now() + stallMs; performance.now() < endMs; await delay(20)) {
    follower.process.child.kill('SIGSTOP');
    await delay(1000);
    follower.process.child.kill('SIGCONT');
  }
  await waitFor('the follower installs the snapshot', () => countLines([follower], 'installed a snapshot') > 0);
  await waitFor('the follower serves a linearizable read', async () => (await countKeys(follower)) === keyCount);
}

async function countKeys({ client }: Member): Promise<number | undefined> {
  const response = await client.kv.Range({ ...allKeys, count_only: true }, { timeoutMs: 10_000 }).catch(tolerate);
  return response ? clampInteger(response.count) : undefined;
}

async function fill({ client }: Member): Promise<void> {
  for (let first = 0; first < keyCount; first += 125) {
    const success = Array.from({ length: 125 }, (_, i) => ({ request_put: buildPut(first + i) }));
    await until('a transaction succeeds', () => client.kv.Txn({ success }).catch(tolerate));
  }
}

void t.test('members survive full load, slow watchers and catch-ups inside 512 MB each', { skip }, async (t) => {
  const plan = await planCluster(3, { ...flags, 'auto-compaction-retention': retention }, { onRamDisk: false });
  const members = plan.members.map(startLimitedMember);
  t.teardown(async () => {
    for (const member of members) {
      member.client.close();
      await stopProcess(member.process);
      await until(() => removeCgroup(member.cgroup));
    }
    await plan.clean();
  });
  await Promise.all(members.map((member) => member.process.ready));
  await fill(await until(() => findFollower(members)));

  const load = startLoad(members);
  const { progress } = load;
  const startMs = performance.now();
  try {
    do {
      await delay(restMs);
      await catchUpFollower(members, load);
      const peaks = members.map(({ peakBytes }) => Math.round(peakBytes / 1e6)).join(', ');
      const seconds = Math.round((performance.now() - startMs) / 1000);
      t.comment(`${seconds} s: ${progress.acknowledged} of ${progress.sent} puts; anonymous memory up to ${peaks} MB`);
    } while (performance.now() - startMs < loadMs);
    await load.waitFor('each watcher has events', () => members.every(({ events }) => events > 0));
    await load.waitFor('a compaction has ended', () => countLines(members, 'finished scheduled compaction') > 0);
  } finally {
    progress.isOver = true;
  }
  await load.running;
  t.comment(`${countLines(members, 'slowing down writes')} warnings about slowed writes`);

  for (const member of members) {
    const read = (...files: string[]): string => files.map((file) => readCgroupFile(member.cgroup, file)).join('');
    const { name } = member.plan;
    await load.waitFor(`${name} has all keys`, async () => (await countKeys(member)) === keyCount);
    const { header } = await member.client.maintenance.Status({});
    t.ok(clampInteger(header?.revision) >= progress.revision, `${name} has the last acknowledged put`);
    t.ok(Number.parseInt(read('memory.max', 'memory.limit_in_bytes'), 10) <= limitBytes, `${name} has a limit`);
    t.ok(member.peakBytes > keyCount * valueBytes, `the data of ${name} counts toward that limit`);
    t.match(read('memory.events', 'memory.oom_control'), /^oom_kill 0$/m, `the kernel never killed ${name}`);
  }
});
