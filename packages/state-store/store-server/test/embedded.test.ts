/** Tests the embedded store, which the npm package exports as `flotilla/store`. */
import { existsSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { until } from '@flotilla/base/test/support/until';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { makeRamDirectory } from '@flotilla/base/test/support/ram-disk';
import { recoverStore } from '@flotilla/store-server';
import { type Store, startStore } from '@flotilla/store-server/embedded';
import { StatusCode } from '@flotilla/wire';
import { type TestClient, connect } from './support/cluster.ts';

const bytes = (text: string): Uint8Array => Buffer.from(text);

function ramDirectory(t: Test): string {
  const directory = makeRamDirectory('flotilla-embedded-');
  t.teardown(() => rmSync(directory, { recursive: true }));
  return directory;
}

async function withClient<T>(endpoint: string | undefined, act: (client: TestClient) => Promise<T>): Promise<T> {
  const client = connect(endpoint ?? '');
  try {
    return await act(client);
  } finally {
    client.close();
  }
}

async function read({ endpoints }: Store, member: number, key: string): Promise<string | undefined> {
  const { kvs } = await withClient(endpoints[member], ({ kv }) => kv.Range({ key: bytes(key) }));
  return kvs[0] && Buffer.from(kvs[0].value ?? []).toString();
}

async function write({ endpoints }: Store, member: number, key: string, value: string): Promise<void> {
  await withClient(endpoints[member], ({ kv }) => kv.Put({ key: bytes(key), value: bytes(value) }));
}

for (const members of [1, 3]) {
  t.test(
    `an embedded in-memory store of ${members} member(s) serves a write from every member, and creates no files`,
    async (t) => {
      const store = await startStore({ members });
      t.teardown(() => store.close());
      t.equal(store.members.length, members);
      t.equal(store.members.filter(({ leads }) => leads).length, 1, 'it is ready: one leads');
      await write(store, 0, 'a', '1');
      for (const i of store.members.keys()) t.equal(await read(store, i, 'a'), '1');
      t.notOk(existsSync('/memory'));
      const { dbSize } = await withClient(store.endpoints[0], ({ maintenance }) => maintenance.Status({}));
      t.ok(Number(dbSize) >= 0);
    },
  );

  t.test(
    `an embedded store of ${members} member(s) with a dataDir keeps its data across a close and a new start`,
    async (t) => {
      const dataDir = ramDirectory(t);
      const first = await startStore({ members, dataDir });
      await write(first, 0, 'a', '1');
      await first.close();
      const second = await startStore({ members, dataDir });
      t.teardown(() => second.close());
      for (const i of second.members.keys()) t.equal(await read(second, i, 'a'), '1');
    },
  );
}

t.test('an embedded in-memory store handles many large writes, a delete and a compaction', async (t) => {
  const store = await startStore({ flags: { 'snapshot-count': 100, 'snapshot-catchup-entries': 10 } });
  t.teardown(() => store.close());
  await withClient(store.endpoints[0], async ({ kv }) => {
    const value = Buffer.alloc(64 * 1024);
    for (let i = 0; i < 300; i++) await kv.Put({ key: bytes(`k${i % 10}`), value });
    const { header } = await kv.DeleteRange({ key: bytes('k1') });
    await kv.Compact({ revision: header?.revision ?? 0, physical: true });
    const { count } = await kv.Range({ key: bytes('k'), range_end: bytes('l'), count_only: true });
    t.equal(Number(count), 9);
  });
});

t.test(
  'an embedded store of three members elects a new leader and keeps serving after its leader is closed',
  async (t) => {
    const store = await startStore({ members: 3 });
    t.teardown(() => store.close());
    await write(store, 0, 'a', '1');
    const leader = store.members.findIndex(({ leads }) => leads);
    const member = store.members[leader];
    if (!member) throw new Error('nobody leads');
    await member.close();
    await t.resolves(member.stopped);
    const other = (leader + 1) % 3;
    await until(() => store.members.some(({ leads }, i) => leads && i !== leader));
    await write(store, other, 'b', '2');
    t.equal(await read(store, other, 'a'), '1');
  },
);

t.test('a partitioned leader is replaced, sees no new writes, and catches up after heal', async (t) => {
  const store = await startStore({ members: 3 });
  t.teardown(() => store.close());
  const first = await store.leader();
  const index = store.members.indexOf(first);
  for (const wrong of [[], store.members, [first, { ...first }]])
    t.throws(() => store.partition(wrong), { code: 'INVALID_OPTIONS' });
  store.partition([first]);
  const second = await store.leader();
  t.not(second, first);
  await write(store, store.members.indexOf(second), 'a', '1');
  await until(() => !first.leads);
  await withClient(store.endpoints[index], async ({ kv }) => {
    t.same((await kv.Range({ key: bytes('a'), serializable: true })).kvs, []);
    await t.rejects(kv.Range({ key: bytes('a') }, { timeoutMs: 100 }), { name: 'RpcError' });
    store.heal();
    await until(async () => (await kv.Range({ key: bytes('a'), serializable: true })).kvs.length, { equals: 1 });
  });
});

t.test('two embedded stores in one process have separate data, and Symbol.asyncDispose closes a store', async (t) => {
  const [a, b] = await Promise.all([startStore(), startStore()]);
  t.teardown(() => b.close());
  await write(a, 0, 'a', 'of a');
  t.equal(await read(b, 0, 'a'), undefined);
  await a[Symbol.asyncDispose]();
  await t.resolves(a.close(), 'once more does nothing');
});

t.test('startStore rejects invalid options with one error that lists all the problems', async (t) => {
  const flags = { 'max-txn-ops': 'many', 'no-such-flag': 1 };
  await t.rejects(startStore({ flags }), {
    code: 'INVALID_OPTIONS',
    message: /max-txn-ops[\s\S]*no-such-flag|no-such-flag[\s\S]*max-txn-ops/,
  });
  await t.rejects(startStore({ datadir: 'data' } as never), { message: /^datadir: there is no such option/ });
  await t.rejects(startStore({ members: 0, flags: { name: 'x', 'data-dir': 'y' } }), {
    code: 'INVALID_OPTIONS',
    message:
      'members: 0 is not an integer from 1 to 7\nflags: name is set by startStore\nflags: data-dir is set by startStore',
  });
});

t.test('startStore rejects a dataDir that is in use or was created for a different number of members', async (t) => {
  const dataDir = t.testdir();
  const store = await startStore({ dataDir });
  await t.rejects(startStore({ dataDir }), { code: 'STATE_LOCKED' });
  await store.close();
  await t.rejects(startStore({ dataDir, members: 3 }), { code: 'DATA_DIRECTORY', message: /1 members, not of 3/ });
  const again = await startStore({ dataDir });
  await again.close();
});

t.test(
  'an embedded store reopens when its first peer ports are taken, and when their record is empty or gone',
  async (t) => {
    const options = { members: 3, dataDir: ramDirectory(t) };
    const first = await startStore(options);
    await write(first, 0, 'a', '1');
    await first.close();
    const file = join(options.dataDir, 'peer-ports.json');
    for (const port of JSON.parse(readFileSync(file, 'utf8')) as number[]) {
      const server = createServer()
        .on('error', () => 'taken already')
        .listen(port, '127.0.0.1');
      t.teardown(() => void server.close());
    }
    for (const damage of [() => undefined, () => writeFileSync(file, ''), () => rmSync(file)]) {
      damage();
      await t.rejects(startStore({ ...options, members: 1 }), { message: /3 members, not of 1/ });
      const again = await startStore(options);
      t.equal(await read(again, 2, 'a'), '1');
      await again.close();
    }
  },
);

t.test("startStore refuses etcd's directory and that of a single member, and leaves them unchanged", async (t) => {
  const root = t.testdir({ etcd: { member: { snap: { db: '' } } }, single: { witness: '' } });
  for (const dataDir of [join(root, 'etcd'), join(root, 'single')]) {
    await t.rejects(startStore({ dataDir }), { code: 'DATA_FOREIGN' });
    t.equal(readdirSync(dataDir).length, 1);
  }
});

t.test('an embedded store whose only member has lost its data is not founded again', async (t) => {
  const dataDir = ramDirectory(t);
  const store = await startStore({ dataDir });
  const member = await store.leader();
  await member.kill();
  rmSync(join(dataDir, 'm1'), { recursive: true });
  const refusal = { code: 'DATA_LOST', message: /m1 has lost its data.*move .* aside/ };
  await t.rejects(member.restart(), refusal);
  await store.close();
  await t.rejects(startStore({ dataDir }), refusal);
  await t.rejects(recoverStore(dataDir), { message: /none of its subdirectories/ });
});

for (const [lost, outcome] of [
  [['m2'], /No acknowledged write is lost/],
  [['m1', 'm2'], /A majority had lost/],
] as const) {
  t.test(
    `after the loss of ${lost.join(' and ')}, recoverStore rebuilds the store from the most recent survivor`,
    async (t) => {
      const dataDir = ramDirectory(t);
      const first = await startStore({ members: 3, dataDir });
      await first.members[0]?.close();
      await first.leader();
      await write(first, 2, 'a', 'm1 never saw this');
      await t.rejects(recoverStore(dataDir), { message: /m2 is running/ });
      await first.close();
      await t.rejects(recoverStore(dataDir), { message: /no member has lost its data/ });
      for (const name of lost) rmSync(join(dataDir, name), { recursive: true });
      await t.rejects(startStore({ members: 3, dataDir }), { code: 'DATA_LOST', message: `store recover ${dataDir}` });
      t.match((await recoverStore(dataDir))[0], outcome);
      t.ok(existsSync(join(dataDir, 'm3.before-1', 'witness')));

      // This is what a recovery leaves if it is killed before its last rename.
      mkdirSync(join(dataDir, '.recovered'));
      renameSync(join(dataDir, 'm2'), join(dataDir, '.recovered', 'm2'));
      await t.rejects(startStore({ members: 3, dataDir }), { code: 'DATA_LOST' });
      await recoverStore(dataDir);

      const second = await startStore({ members: 3, dataDir });
      for (const member of [0, 1, 2]) t.equal(await read(second, member, 'a'), 'm1 never saw this');
      await second.close();
    },
  );
}

for (const place of ['in memory', 'on a directory']) {
  t.test(
    `in an embedded store ${place}, a killed leader is replaced, and restarts with the same address and all data`,
    async (t) => {
      const store = await startStore({ members: 3, ...(place === 'on a directory' && { dataDir: ramDirectory(t) }) });
      t.teardown(() => store.close());
      const first = await store.leader();
      const index = store.members.indexOf(first);
      await write(store, index, 'before', '1');
      await t.rejects(first.restart(), { code: 'MEMBER_RUNNING' });

      await first.kill();
      t.notOk(first.leads);
      await t.rejects(
        read(store, index, 'before'),
        { name: 'RpcError', status: StatusCode.UNAVAILABLE },
        'it is unavailable',
      );
      const second = await store.leader();
      t.not(second, first);
      await write(store, store.members.indexOf(second), 'during', '2');
      await first.restart();
      t.same([await read(store, index, 'before'), await read(store, index, 'during')], ['1', '2']);

      await Promise.all(store.members.map((member) => member.kill()));
      await Promise.all(store.members.map((member) => member.restart()));
      t.equal(await read(store, index, 'during'), '2', 'the data outlives all members');
      await store.close();
      await t.rejects(first.restart(), { code: 'STORE_CLOSED' });
      await t.rejects(store.leader(), { code: 'NO_LEADER' });
    },
  );
}
