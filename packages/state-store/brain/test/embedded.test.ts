/** Tests the embedded store, which the npm package exports as `flotilla/brain`. */
import { existsSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { makeRamDirectory } from '@flotilla/base/test/support/ram-disk';
import { type Brain, startBrain } from '@flotilla/brain/embedded';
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

async function read({ endpoints }: Brain, member: number, key: string): Promise<string | undefined> {
  const { kvs } = await withClient(endpoints[member], ({ kv }) => kv.Range({ key: bytes(key) }));
  return kvs[0] && Buffer.from(kvs[0].value ?? []).toString();
}

async function write({ endpoints }: Brain, member: number, key: string, value: string): Promise<void> {
  await withClient(endpoints[member], ({ kv }) => kv.Put({ key: bytes(key), value: bytes(value) }));
}

for (const members of [1, 3]) {
  t.test(
    `an embedded in-memory store of ${members} member(s) serves a write from every member, and creates no files`,
    async (t) => {
      const brain = await startBrain({ members });
      t.teardown(() => brain.close());
      t.equal(brain.members.length, members);
      t.equal(brain.members.filter(({ leads }) => leads).length, 1, 'it is ready: one leads');
      await write(brain, 0, 'a', '1');
      for (const i of brain.members.keys()) t.equal(await read(brain, i, 'a'), '1');
      t.notOk(existsSync('/memory'));
      const { dbSize } = await withClient(brain.endpoints[0], ({ maintenance }) => maintenance.Status({}));
      t.ok(Number(dbSize) >= 0);
    },
  );

  t.test(
    `an embedded store of ${members} member(s) with a dataDir keeps its data across a close and a new start`,
    async (t) => {
      const dataDir = ramDirectory(t);
      const first = await startBrain({ members, dataDir });
      await write(first, 0, 'a', '1');
      await first.close();
      const second = await startBrain({ members, dataDir });
      t.teardown(() => second.close());
      for (const i of second.members.keys()) t.equal(await read(second, i, 'a'), '1');
    },
  );
}

t.test('an embedded in-memory store handles many large writes, a delete and a compaction', async (t) => {
  const brain = await startBrain({ flags: { 'snapshot-count': 100, 'snapshot-catchup-entries': 10 } });
  t.teardown(() => brain.close());
  await withClient(brain.endpoints[0], async ({ kv }) => {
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
    const brain = await startBrain({ members: 3 });
    t.teardown(() => brain.close());
    await write(brain, 0, 'a', '1');
    const leader = brain.members.findIndex(({ leads }) => leads);
    const member = brain.members[leader];
    if (!member) throw new Error('nobody leads');
    await member.close();
    await t.resolves(member.stopped);
    const other = (leader + 1) % 3;
    await until(() => brain.members.some(({ leads }, i) => leads && i !== leader));
    await write(brain, other, 'b', '2');
    t.equal(await read(brain, other, 'a'), '1');
  },
);

t.test('two embedded stores in one process have separate data, and Symbol.asyncDispose closes a store', async (t) => {
  const [a, b] = await Promise.all([startBrain(), startBrain()]);
  t.teardown(() => b.close());
  await write(a, 0, 'a', 'of a');
  t.equal(await read(b, 0, 'a'), undefined);
  await a[Symbol.asyncDispose]();
  await t.resolves(a.close(), 'once more does nothing');
});

t.test('startBrain rejects invalid options with one error that lists all the problems', async (t) => {
  const flags = { 'max-txn-ops': 'many', 'no-such-flag': 1 };
  await t.rejects(startBrain({ flags }), {
    code: 'INVALID_OPTIONS',
    message: /max-txn-ops[\s\S]*no-such-flag|no-such-flag[\s\S]*max-txn-ops/,
  });
  await t.rejects(startBrain({ members: 0, flags: { name: 'x', 'data-dir': 'y' } }), {
    code: 'INVALID_OPTIONS',
    message:
      'members: 0 is not an integer from 1 to 7\nflags: name is set by startBrain\nflags: data-dir is set by startBrain',
  });
});

t.test('startBrain rejects a dataDir that is in use or was created for a different number of members', async (t) => {
  const dataDir = t.testdir();
  const brain = await startBrain({ dataDir });
  await t.rejects(startBrain({ dataDir }), { code: 'LISTEN_FAILED' });
  await brain.close();
  await t.rejects(startBrain({ dataDir, members: 3 }), { code: 'DATA_DIRECTORY', message: /1 members, not of 3/ });
  const again = await startBrain({ dataDir });
  await again.close();
});

t.test(
  'startBrain fails and names the port if a peer port recorded in the dataDir is used by another program',
  async (t) => {
    const dataDir = t.testdir();
    const server = createServer();
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => new Promise((resolve) => void server.close(resolve)));
    const { port } = server.address() as { port: number };
    t.testdir({ 'peer-ports.json': `[${port}]` });
    await t.rejects(startBrain({ dataDir }), { code: 'LISTEN_FAILED', message: new RegExp(`127.0.0.1:${port}`) });
  },
);

for (const place of ['in memory', 'on a directory']) {
  t.test(
    `in an embedded store ${place}, a killed leader is replaced, and restarts with the same address and all data`,
    async (t) => {
      const brain = await startBrain({ members: 3, ...(place === 'on a directory' && { dataDir: ramDirectory(t) }) });
      t.teardown(() => brain.close());
      const first = await brain.leader();
      const index = brain.members.indexOf(first);
      await write(brain, index, 'before', '1');
      await t.rejects(first.restart(), { code: 'MEMBER_RUNNING' });

      await first.kill();
      t.notOk(first.leads);
      await t.rejects(
        read(brain, index, 'before'),
        { name: 'RpcError', status: StatusCode.UNAVAILABLE },
        'it is unavailable',
      );
      const second = await brain.leader();
      t.not(second, first);
      await write(brain, brain.members.indexOf(second), 'during', '2');
      await first.restart();
      t.same([await read(brain, index, 'before'), await read(brain, index, 'during')], ['1', '2']);

      await Promise.all(brain.members.map((member) => member.kill()));
      await Promise.all(brain.members.map((member) => member.restart()));
      t.equal(await read(brain, index, 'during'), '2', 'the data outlives all members');
      await brain.close();
      await t.rejects(first.restart(), { code: 'BRAIN_CLOSED' });
      await t.rejects(brain.leader(), { code: 'NO_LEADER' });
    },
  );
}
