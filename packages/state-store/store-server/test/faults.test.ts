/**
 * Tests members under faults: stalled disks, paused leaders, lost quorum, rolled-back disks and a locked data
 * directory.
 */
import fs from 'node:fs/promises';
import path from 'node:path';
import { markHandled } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Store, type Files, type OpenFile, createSystemFiles } from '@flotilla/store-server';
import type { etcdserverpb } from '@flotilla/wire';
import {
  agreeOnNewLeader,
  connect,
  planCluster,
  spawnMember,
  startAll,
  startMember,
  stopProcess,
} from './support/cluster.ts';
import { stallingFiles } from './support/stalling-files.ts';

const key = (text: string): Uint8Array => Buffer.from(text);
const hasLeader = { metadata: { hasleader: 'true' } };

async function closeAll(servers: readonly (Store | undefined)[]): Promise<void> {
  await Promise.all(servers.map((store) => store?.close() ?? Promise.resolve()));
}

t.test('a leader whose disk stalls transfers leadership, and writes continue', async (t) => {
  const plan = await planCluster(3);
  t.teardown(() => plan.clean());
  const files = plan.members.map(() => stallingFiles());
  const servers = await Promise.all(
    plan.members.map((member, i) => startMember(member, files[i] ? { files: files[i] } : {})),
  );
  t.teardown(async () => {
    for (const disk of files) disk.release();
    await closeAll(servers);
  });
  await Promise.all(servers.map((store) => store.ready));
  const sick = servers.findIndex((store) => store.status().isLeader);
  const client = connect(plan.endpoints[(sick + 1) % 3] ?? '');
  t.teardown(() => client.close());
  files[sick]?.stall();
  // This write commits through the two healthy members, and gives the stalled leader a write to hang on.
  await client.kv.Put({ key: key('a') });
  await until(() => agreeOnNewLeader(servers, sick));
  await client.kv.Put({ key: key('b') });
  files[sick]?.release();
  const healed = connect(plan.endpoints[sick] ?? '');
  t.teardown(() => healed.close());
  t.equal((await healed.kv.Range({ key: key('b') })).kvs.length, 1);
});

t.test('followers may write their log synchronously, but the leader never does', async (t) => {
  const plan = await planCluster(3);
  t.teardown(() => plan.clean());
  let heldUp = [0, 0, 0];
  const recording = (i: number): Files => {
    const files = createSystemFiles();
    return {
      ...files,
      async open(path, mode) {
        const file = await files.open(path, mode);
        const writeNow: OpenFile['writeNow'] = (writes) => {
          heldUp[i] = (heldUp[i] ?? 0) + 1;
          return file.writeNow?.(writes) ?? false;
        };
        return { ...file, writeNow };
      },
    };
  };
  const servers = await Promise.all(plan.members.map((member, i) => startMember(member, { files: recording(i) })));
  t.teardown(() => closeAll(servers));
  await Promise.all(servers.map((store) => store.ready));
  const client = connect(plan.endpoints[0] ?? '');
  t.teardown(() => client.close());
  const leaderIndex = (): number => servers.findIndex((store) => store.status().isLeader);
  // Repeats `act` until the leader is the same before and after it, and returns the leader's index.
  const whileOneLeads = async (act: () => Promise<unknown>): Promise<number> => {
    for (;;) {
      const before = leaderIndex();
      heldUp = [0, 0, 0];
      await act();
      if (before >= 0 && before === leaderIndex()) return before;
    }
  };
  const leader = await whileOneLeads(async () => {
    for (let i = 0; i < 20; i++) await client.kv.Put({ key: key('a') });
  });
  for (const [i, writes] of heldUp.entries()) t.equal(writes > 0, i !== leader, `member ${i}`);
});

t.test('a leader that was paused during an election serves no stale read when it resumes', async (t) => {
  const plan = await planCluster(3);
  const members = plan.members.map((member) => spawnMember(member));
  const clients = plan.endpoints.map(connect);
  t.teardown(async () => {
    for (const client of clients) client.close();
    await Promise.all(members.map((member) => stopProcess(member)));
    await plan.clean();
  });
  await Promise.all(members.map((member) => member.ready));
  const statuses = await Promise.all(clients.map((client) => client.maintenance.Status({})));
  const leader = statuses.findIndex((status) => status.leader.equals(status.header?.member_id ?? 0));
  const other = clients[(leader + 1) % 3];
  await other?.kv.Put({ key: key('n'), value: key('old') });
  members[leader]?.child.kill('SIGSTOP');
  // A paused process keeps its connections and port open, so only the election timeout can reveal that the leader is
  // gone. Retry the write until a new leader is elected.
  await until(async () => {
    const written = await other?.kv
      .Put({ key: key('n'), value: key('new') }, { timeoutMs: 2000 })
      .catch(() => undefined);
    return written !== undefined;
  });
  const reads = Array.from({ length: 20 }, () => clients[leader]?.kv.Range({ key: key('n') }));
  members[leader]?.child.kill('SIGCONT');
  for (const read of reads) t.equal(Buffer.from((await read)?.kvs[0]?.value ?? []).toString(), 'new');
});

t.test(
  'a member without a quorum fails calls and watch streams with a no-leader error if the client sets the hasleader gRPC metadata',
  async (t) => {
    // Short timeouts, because this test waits for them.
    const plan = await planCluster(3, { 'heartbeat-interval': 20, 'election-timeout': 200 });
    t.teardown(() => plan.clean());
    const servers = await startAll(plan);
    t.teardown(() => closeAll(servers));
    const client = connect(plan.endpoints[0] ?? '');
    t.teardown(() => client.close());
    const ended = (async (): Promise<unknown> => {
      async function* requests(): AsyncGenerator<etcdserverpb.WatchRequest.$Properties, void> {
        yield { create_request: { key: key('a') } };
        await new Promise(() => undefined);
      }
      for await (const _ of client.watch.Watch(requests(), hasLeader)) continue;
      return undefined;
    })();
    markHandled(ended);
    await closeAll(servers.slice(1));
    await until(() => servers[0]?.status().leaderId === 0n);
    await t.rejects(client.kv.Put({ key: key('a') }, hasLeader), { message: 'etcdserver: no leader', status: 14 });
    await t.rejects(ended, { message: 'etcdserver: no leader', status: 14 });
    t.equal((await client.kv.Range({ key: key('a'), serializable: true })).kvs.length, 0, 'local reads need nobody');
    await t.rejects(client.kv.Put({ key: key('a') }), { message: 'context deadline exceeded', status: 4 });
    const health = await fetch(`http://${plan.endpoints[0]}/health`, { headers: { connection: 'close' } });
    t.equal(health.status, 503);
    t.equal(await health.text(), '{"health":"false","reason":"RAFT NO LEADER"}\n');
  },
);

t.test(
  'a member whose data directory was rolled back to an older copy stops with DISK_ROLLED_BACK and a remedy',
  async (t) => {
    const plan = await planCluster(3);
    t.teardown(() => plan.clean());
    const servers: (Store | undefined)[] = [...(await startAll(plan))];
    t.teardown(() => closeAll(servers));
    const leader = servers.findIndex((store) => store?.status().isLeader);
    const victim = (leader + 1) % 3;
    const planned = plan.members[victim];
    if (!planned) throw new Error('no member');
    await servers[victim]?.close();
    const copy = path.join(plan.directory, 'yesterday');
    await fs.cp(planned.dataDir, copy, { recursive: true });
    const restarted = await startMember(planned);
    servers[victim] = restarted;
    await restarted.ready;
    const client = connect(plan.endpoints[leader] ?? '');
    t.teardown(() => client.close());
    for (let i = 0; i < 20; i++) await client.kv.Put({ key: key(`k${i}`) });
    await until(() => new Set(servers.map((store) => store?.status().revision)).size, { equals: 1 });
    await restarted.close();
    await fs.rm(planned.dataDir, { recursive: true });
    await fs.rename(copy, planned.dataDir);
    const rolledBack = await startMember(planned);
    await t.rejects(rolledBack.stopped, {
      code: 'DISK_ROLLED_BACK',
      message: /its disk was rolled back\. .*`etcdctl member remove \w+`/,
    });
    servers[victim] = undefined;
  },
);

t.test('a second member on a data directory that is in use fails with STATE_LOCKED', async (t) => {
  const plan = await planCluster(1);
  const [member] = plan.members;
  const spare = await planCluster(1);
  if (!member) throw new Error('no member');
  const store = await startMember(member);
  await store.ready;
  const elsewhere = {
    'listen-client-urls': spare.members[0]?.options['listen-client-urls'] ?? [],
    'listen-peer-urls': spare.members[0]?.options['listen-peer-urls'] ?? [],
  };
  await t.rejects(startMember({ ...member, options: { ...member.options, ...elsewhere } }), { code: 'STATE_LOCKED' });
  await store.close();
  const again = await startMember(member);
  await again.close();
  await Promise.all([plan.clean(), spare.clean()]);
});
