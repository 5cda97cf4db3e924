/**
 * Tests a full disk, both for the log alone and for whole members. They must wait, report the condition, and resume
 * once there is space.
 */
import { markHandled } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type Store, type Files, createSystemFiles } from '@flotilla/store-server';
import { type OpenDatabase, openDiskDatabase, stateSpentError } from '@flotilla/mvcc';
import { toId } from '@flotilla/wire';
import t from 'tap';
import { agreeOnNewLeader, connect, ignoreTransient, planCluster, startMember } from '../support/cluster.ts';
import { comparableLogContent, buildEntries, openLog } from '../support/log-harness.ts';
import { type MemoryFiles, createMemoryFiles } from '../support/memory-files.ts';

interface Filling {
  /** The error with which writes fail after a partial write, or undefined if writes succeed. */
  error: NodeJS.ErrnoException | undefined;
  rejections: number;
}

const errorOf = (code: string): NodeJS.ErrnoException => Object.assign(new Error(`${code}: a test`), { code });

/**
 * Wraps `files` to simulate a full disk: while `disk.error` is set, a write stores half of its bytes and then fails.
 */
function filling<F extends Files>(files: F, disk: Filling, isIt = (_path: string): boolean => true): F {
  return {
    ...files,
    async open(path, mode) {
      const { error } = disk;
      if (error && mode === 'create' && isIt(path)) {
        disk.rejections++;
        throw error;
      }
      const file = await files.open(path, mode);
      return {
        ...file,
        async write(writes) {
          // Capture the error first, because the test may clear `disk.error` during the partial write.
          const { error } = disk;
          if (!error || writes.length === 0 || !isIt(path)) return await file.write(writes);
          disk.rejections++;
          await file.write(
            writes.map(({ position, bytes }) => ({ position, bytes: bytes.subarray(0, bytes.length / 2) })),
          );
          throw error;
        },
        writeNow: (writes) => !disk.error && file.writeNow?.(writes) === true,
      };
    },
  };
}

for (const code of ['ENOSPC', 'EDQUOT']) {
  t.test(`a log append that fails with ${code} waits for disk space, and is then durable`, async (t) => {
    const disk: Filling = { error: undefined, rejections: 0 };
    const memory: MemoryFiles = createMemoryFiles();
    const { log } = await openLog(filling(memory, disk), { segmentBytes: 400 });
    let next = 1;
    for (let round = 0; round < 6; round++) {
      await log.append({
        hardState: { term: 2 * round + 1, vote: 1n, commit: 0 },
        entries: buildEntries(2 * round + 1, next, next + 3),
      });
      next += 3;
      disk.error = errorOf(code);
      const rejections = disk.rejections;
      let isDone = false;
      const appended = log
        .append({
          hardState: { term: 2 * round + 2, vote: 2n, commit: 0 },
          entries: buildEntries(2 * round + 2, next, next + 2, 200),
        })
        .then(() => (isDone = true));
      next += 2;
      await until(() => disk.rejections >= rejections + 4);
      t.notOk(isDone, 'nothing is acknowledged');
      t.ok(log.waitsForSpace);
      const crashed = await openLog(createMemoryFiles(memory.image()));
      t.ok((crashed.recovered.entries.at(-1)?.index ?? 0) < next, 'a start in between finds a log');
      await crashed.log.close();
      disk.error = undefined;
      await appended;
      t.notOk(log.waitsForSpace);
    }
    t.ok(log.segmentCount > 2, 'segments began on the full disk too');
    const durable = await openLog(createMemoryFiles(memory.durableImage()));
    t.equal(durable.recovered.entries.length, next - 1);
    await log.close();
    const again = await openLog(memory);
    t.strictSame(comparableLogContent(again), comparableLogContent(durable));
    await Promise.all([again.log.close(), durable.log.close()]);
  });
}

t.test('the log fails permanently, without a retry, after a failed sync or an I/O error', async (t) => {
  for (const code of ['SYNC_FAILED', 'EIO']) {
    const disk: Filling = { error: undefined, rejections: 0 };
    const { log } = await openLog(filling(createMemoryFiles(), disk, (path) => path.endsWith('.log')));
    disk.error = errorOf(code);
    await t.rejects(log.append({ entries: buildEntries(1, 1, 2) }), { code: 'LOG_WRITE_FAILED' });
    disk.error = undefined;
    await t.rejects(
      log.append({ entries: buildEntries(1, 1, 2) }),
      { code: 'LOG_WRITE_FAILED' },
      'it has failed for good',
    );
    t.equal(disk.rejections, 1);
    await log.close();
  }
});

t.test('a Raft log append that is waiting for disk space fails once giveUpWaiting() is called', async (t) => {
  const disk: Filling = { error: undefined, rejections: 0 };
  const { log } = await openLog(filling(createMemoryFiles(), disk, (path) => path.endsWith('.log')));
  disk.error = errorOf('ENOSPC');
  const appended = log.append({ entries: buildEntries(1, 1, 2) });
  await until(() => disk.rejections > 1);
  log.giveUpWaiting();
  await t.rejects(appended, { code: 'LOG_WRITE_FAILED' });
  await log.close();
});

t.test(
  'when the disk of a single-member cluster is full, writes time out and health checks report the cause until space is freed',
  async (t) => {
    const plan = await planCluster(1);
    t.teardown(() => plan.clean());
    const [first] = plan.members;
    if (!first) throw new Error('a cluster of one');
    const disk: Filling = { error: undefined, rejections: 0 };
    const files = (): Files => filling(createSystemFiles(), disk);
    const store = await startMember(first, { files: files() });
    await store.ready;
    const client = connect(plan.endpoints[0] ?? '');
    const url = `http://${plan.endpoints[0]}`;
    await client.kv.Put({ key: Buffer.from('a') });
    disk.error = errorOf('ENOSPC');
    await t.rejects(client.kv.Put({ key: Buffer.from('b') }), /etcdserver: request timed out/);
    t.equal(
      Number((await client.kv.Range({ key: Buffer.from('a'), serializable: true })).count),
      1,
      'it goes on reading',
    );
    t.match(await (await fetch(`${url}/health`)).text(), /DISK FULL: no space left on the disk/);
    const readyz = await fetch(`${url}/readyz?verbose`);
    t.equal(readyz.status, 503);
    t.match(await readyz.text(), /\[-\]disk_space failed: no space left on the disk/);
    t.equal((await fetch(`${url}/livez`)).status, 200, 'to start it again would not help');
    disk.error = undefined;
    await client.kv.Put({ key: Buffer.from('c') });
    t.equal(
      Number((await client.kv.Range({ key: Buffer.from('b') })).count),
      1,
      'what had timed out was written in the end',
    );
    await until(async () => (await fetch(`${url}/readyz`)).status, { equals: 200 });
    disk.error = errorOf('ENOSPC');
    const last = client.kv.Put({ key: Buffer.from('d') });
    markHandled(last);
    const before = disk.rejections;
    await until(() => disk.rejections > before);
    await store.close();
    await t.rejects(
      last,
      { message: /etcdserver: server stopped|UNAVAILABLE|closed|dropped|cancel/i },
      'it stops while it waits',
    );
    client.close();
    disk.error = undefined;
    const again = await startMember(first, { files: files() });
    await again.ready;
    const reader = connect(plan.endpoints[0] ?? '');
    for (const key of ['a', 'b', 'c'])
      t.equal(Number((await reader.kv.Range({ key: Buffer.from(key) })).count), 1, key);
    reader.close();
    await again.close();
  },
);

t.test(
  'a member whose state database hits a full disk reports it in /readyz, keeps serving, and loses no write',
  async (t) => {
    const plan = await planCluster(1);
    t.teardown(() => plan.clean());
    const [first] = plan.members;
    if (!first) throw new Error('a cluster of one');
    const disk: Filling = { error: undefined, rejections: 0 };
    const openDatabase: OpenDatabase = async (options) => {
      const database = await openDiskDatabase(options);
      let failure: Error | undefined;
      return {
        get: (key) => database.get(key),
        snapshot: () => database.snapshot(),
        compact: () => database.compact(),
        close: () => database.close(),
        async batch(changes, how) {
          if (disk.error) disk.rejections++;
          failure ??= disk.error && stateSpentError(options.directory, disk.error);
          if (failure) throw failure;
          await database.batch(changes, how);
        },
      };
    };
    const start = async (): Promise<Store> => {
      const store = await startMember(first, { openDatabase });
      store.stopped.catch((error: Error) => t.fail(`it stopped: ${error.message}`));
      await store.ready;
      return store;
    };
    const readyz = async (): Promise<string> =>
      await (await fetch(`http://${plan.endpoints[0]}/readyz?verbose`)).text();
    let store = await start();
    const client = connect(plan.endpoints[0] ?? '');
    const put = (key: string) => client.kv.Put({ key: Buffer.from(key) });
    await put('a');
    disk.error = errorOf('ENOSPC');
    await put('b');
    await until(() => disk.rejections > 2);
    t.match(await readyz(), /\[-\]disk_space failed: no space left on the disk/);
    await put('c');
    t.equal(
      Number((await client.kv.Range({ key: Buffer.from('c') })).count),
      1,
      'the log has room, and calls are answered',
    );
    disk.error = undefined;
    await until(async () => !(await readyz()).includes('disk_space'));
    await client.maintenance.HashKV({});
    disk.error = errorOf('ENOSPC');
    await put('d');
    const before = disk.rejections;
    await until(() => disk.rejections > before);
    await store.close();
    client.close();
    disk.error = undefined;
    store = await start();
    const reader = connect(plan.endpoints[0] ?? '');
    for (const key of ['a', 'b', 'c', 'd'])
      t.equal(Number((await reader.kv.Range({ key: Buffer.from(key) })).count), 1, key);
    reader.close();
    await store.close();
  },
);

t.test(
  'a member that is removed while its disk is full waits for free space to record the removal, and then stops',
  async (t) => {
    const plan = await planCluster(2);
    t.teardown(() => plan.clean());
    const disk: Filling = { error: undefined, rejections: 0 };
    const files = filling(createSystemFiles(), disk, (path) => path.endsWith('/removed'));
    const [stays, leaves] = await Promise.all(
      plan.members.map((member, i) => startMember(member, i === 1 ? { files } : {})),
    );
    if (!stays || !leaves) throw new Error('there are two members');
    await Promise.all([stays.ready, leaves.ready]);
    const client = connect(plan.endpoints[0] ?? '');
    disk.error = errorOf('ENOSPC');
    const { members } = await client.cluster.MemberList({});
    const ID = members.find(({ clientURLs }) => clientURLs?.some((url) => url.includes(plan.endpoints[1] ?? '')))?.ID;
    if (ID === undefined || ID === null) throw new Error('the second is a member');
    // Retry, because the strict reconfiguration check rejects the removal until both members have been up long enough.
    // Check the member list, because a removal that times out may still be applied.
    await until(async () => {
      await client.cluster.MemberRemove({ ID }).catch(ignoreTransient());
      return (await client.cluster.MemberList({})).members.every((member) => toId(member.ID ?? 0) !== toId(ID));
    });
    await until(() => disk.rejections > 1);
    disk.error = undefined;
    await t.rejects(leaves.stopped, { code: 'MEMBER_REMOVED' });
    await leaves.close();
    await t.rejects(
      startMember(plan.members[1] as (typeof plan.members)[number]),
      { code: 'MEMBER_REMOVED' },
      'it does not come back',
    );
    client.close();
    await stays.close();
  },
);

t.test('a leader with a full disk transfers leadership, and catches up once space is freed', async (t) => {
  const plan = await planCluster(3);
  t.teardown(() => plan.clean());
  const disks = plan.members.map((): Filling => ({ error: undefined, rejections: 0 }));
  const servers = await Promise.all(
    plan.members.map((member, i) => startMember(member, { files: filling(createSystemFiles(), disks[i] as Filling) })),
  );
  await Promise.all(servers.map((store) => store.ready));
  const at = servers.findIndex((store) => store.status().isLeader);
  const disk = disks[at] as Filling;
  disk.error = errorOf('ENOSPC');
  const others = plan.endpoints.filter((_, i) => i !== at).map((target) => connect(target));
  const [client] = others;
  if (!client) throw new Error('there are others');
  // Keep writing, because a leader notices a full disk only when it has something to write.
  while (!agreeOnNewLeader(servers, at))
    await client.kv.Put({ key: Buffer.from('first') }, { timeoutMs: 1000 }).catch(ignoreTransient());
  for (let i = 0; i < 50; i++) await client.kv.Put({ key: Buffer.from(`k${i}`) });
  const { revision } = servers.find((_, i) => i !== at)?.status() ?? { revision: 0 };
  disk.error = undefined;
  await t.resolves(
    until(() => (servers[at]?.status().revision ?? 0) >= revision),
    'it catches up',
  );
  for (const other of others) other.close();
  await Promise.all(servers.map((store) => store.close()));
});
