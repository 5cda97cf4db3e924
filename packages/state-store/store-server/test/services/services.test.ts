/** Tests the KV, Watch and Lease services and the HTTP endpoints of in-process clusters. */
import { decodeUtf8, markHandled } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { Store, StoreOptionValues } from '@flotilla/store-server';
import { etcdserverpb, fromId, rpcServerKinds, toId, toSafeInteger } from '@flotilla/wire';
import { reservePorts } from '@flotilla/wire/test/support/reserve-ports';
import { type ClusterPlan, type TestClient, connect, planCluster, startAll } from '../support/cluster.ts';
import { openWatch } from '../support/watch-client.ts';

const key = (text: string): Uint8Array => Buffer.from(text);

interface Setting {
  readonly plan: ClusterPlan;
  readonly servers: readonly Store[];
  readonly clients: readonly TestClient[];
  readonly leader: number;
}

async function withCluster(
  size: number,
  run: (setting: Setting) => Promise<void>,
  options: Partial<StoreOptionValues> = {},
): Promise<void> {
  const plan = await planCluster(size, options);
  const servers = await startAll(plan);
  const clients = plan.endpoints.map(connect);
  try {
    await run({ plan, servers, clients, leader: servers.findIndex((store) => store.status().isLeader) });
  } finally {
    for (const client of clients) client.close();
    await Promise.all(servers.map((store) => store.close()));
    await plan.clean();
  }
}

for (const kind of rpcServerKinds) {
  t.test(`${kind}: every member of a cluster serves reads and writes, and all see the same data`, async (t) => {
    await withCluster(
      3,
      async ({ clients, servers }) => {
        let revision = 0;
        for (const [i, client] of clients.entries()) {
          const put = await client.kv.Put({ key: key(`k${i}`), value: key(`v${i}`) });
          t.ok(toSafeInteger(put.header?.revision) > revision);
          revision = toSafeInteger(put.header?.revision);
          t.equal(toId(put.header?.member_id), servers[i]?.status().memberId);
          for (const reader of clients) {
            const range = await reader.kv.Range({ key: key(`k${i}`) });
            t.equal(decodeUtf8(range.kvs[0]?.value), `v${i}`, 'a read through any member sees the write');
          }
        }
        const txn = await clients[1]?.kv.Txn({
          compare: [{ key: key('k0'), target: etcdserverpb.Compare.CompareTarget.VERSION, version: 1 }],
          success: [{ request_put: { key: key('t'), value: key('yes') } }, { request_range: { key: key('k1') } }],
        });
        t.equal(txn?.succeeded, true);
        t.equal(decodeUtf8(txn?.responses[1]?.response_range?.kvs?.[0]?.value), 'v1');
        const deleted = await clients[2]?.kv.DeleteRange({ key: key('k'), range_end: key('l'), prev_kv: true });
        t.equal(toSafeInteger(deleted?.deleted), 3);
        await until(() => new Set(servers.map((store) => store.status().revision)).size, { equals: 1 });
        const compacted = await clients[0]?.kv.Compact({ revision });
        t.ok(compacted?.header);
        await t.rejects(Promise.resolve(clients[0]?.kv.Range({ key: key('k0'), revision: revision - 1 })), {
          message: 'etcdserver: mvcc: required revision has been compacted',
        });
      },
      { 'grpc-server': kind },
    );
  });
}

for (const kind of rpcServerKinds) {
  t.test(`${kind}: a member rejects invalid requests with etcd's status codes and error texts`, async (t) => {
    await withCluster(
      1,
      async ({ clients: [client] }) => {
        if (!client) throw new Error('no client');
        const cases: readonly (readonly [string, number, () => Promise<unknown>])[] = [
          ['etcdserver: key is not provided', 3, () => client.kv.Range({})],
          ['etcdserver: key is not provided', 3, () => client.kv.Put({ value: key('x') })],
          [
            'etcdserver: mvcc: required revision is a future revision',
            11,
            () => client.kv.Range({ key: key('a'), revision: 99 }),
          ],
          ['etcdserver: requested lease not found', 5, () => client.kv.Put({ key: key('a'), lease: fromId(77n) })],
          ['etcdserver: requested lease not found', 5, () => client.lease.LeaseRevoke({ ID: fromId(77n) })],
          ['etcdserver: too large lease TTL', 11, () => client.lease.LeaseGrant({ TTL: 9_000_000_001 })],
          [
            'etcdserver: request is too large',
            3,
            () => client.kv.Put({ key: key('a'), value: new Uint8Array(1.6 * 2 ** 20) }),
          ],
          [
            'etcdserver: too many operations in txn request',
            3,
            () => client.kv.Txn({ success: Array.from({ length: 129 }, () => ({ request_range: { key: key('a') } })) }),
          ],
          ['etcdserver: bad leader transferee', 9, () => client.maintenance.MoveLeader({ targetID: fromId(5n) })],
        ];
        for (const [message, status, call] of cases) await t.rejects(call(), { message, status });
        const tooLarge = client.kv.Put({ key: key('a'), value: new Uint8Array(2.5 * 2 ** 20) });
        await t.rejects(tooLarge, { name: 'RpcError', status: 8 }, 'above the message limit gRPC itself refuses');
        t.equal((await client.lease.LeaseTimeToLive({ ID: fromId(5n) })).TTL.toString(), '-1');
      },
      { 'grpc-server': kind },
    );
  });
}

t.test('a physical compaction responds only after the compacted revisions are removed from disk', async (t) => {
  await withCluster(1, async ({ clients: [client] }) => {
    if (!client) throw new Error('no client');
    for (let i = 0; i < 300; i++) await client.kv.Put({ key: key('hot'), value: new Uint8Array(1000) });
    await client.kv.Compact({ revision: 2, physical: true });
    const before = toSafeInteger((await client.maintenance.Status({})).dbSizeInUse);
    const { header } = await client.kv.Compact({ revision: 300, physical: true });
    t.equal(toSafeInteger(header?.revision), 301);
    const after = toSafeInteger((await client.maintenance.Status({})).dbSizeInUse);
    t.ok(before > 300_000 && after < 20_000, `${before} bytes before, ${after} after`);
  });
});

t.test("the header of a watch response has the revision of its last event and the member's Raft term", async (t) => {
  await withCluster(1, async ({ clients: [client] }) => {
    if (!client) throw new Error('no client');
    const watch = openWatch(client);
    watch.create({ key: key('\0'), range_end: key('\0') });
    await watch.next();
    const puts = Array.from({ length: 100 }, (_, i) => client.kv.Put({ key: key(`k${i % 3}`) }));
    let seen = 1;
    while (seen < 101) {
      const [response] = await watch.next();
      for (const event of response?.events ?? []) t.equal(toSafeInteger(event.kv?.mod_revision), ++seen);
      t.equal(toSafeInteger(response?.header?.revision), seen);
      t.equal(toSafeInteger(response?.header?.raft_term), toSafeInteger((await puts[0])?.header?.raft_term));
    }
    await Promise.all(puts);
    watch.close();
  });
});

t.test('RangeStream returns the same keys as Range, in chunks that are all read at one revision', async (t) => {
  await withCluster(1, async ({ clients: [client] }) => {
    if (!client) throw new Error('no client');
    for (let i = 0; i < 95; i++) await client.kv.Put({ key: key(`s${i}`), value: key(String(i)) });
    for (const limit of [0, 7, 10, 42, 95, 200]) {
      const request = { key: key('s'), range_end: key('t'), limit };
      const whole = await client.kv.Range(request);
      const chunks: etcdserverpb.RangeResponse.$Properties[] = [];
      for await (const { range_response } of client.kv.RangeStream(request)) {
        if (range_response) chunks.push(range_response);
        // Write during the stream, to check that later writes do not appear in its chunks.
        await client.kv.Put({ key: key('s~') });
        await client.kv.DeleteRange({ key: key('s~') });
      }
      t.strictSame(
        chunks.flatMap(({ kvs }) => (kvs ?? []).map((kv) => decodeUtf8(kv.key))),
        whole.kvs.map((kv) => decodeUtf8(kv.key)),
      );
      const last = chunks.pop();
      t.strictSame([last?.more, toSafeInteger(last?.count)], [whole.more, 95], `limit ${limit}`);
      t.equal(toSafeInteger(last?.header?.revision), toSafeInteger(whole.header?.revision));
      t.ok(chunks.every(({ header, count }) => !header && toSafeInteger(count) === 0));
    }
    const byAge = { key: key('s'), range_end: key('t'), sort_target: etcdserverpb.RangeRequest.SortTarget.CREATE };
    const streamed: string[] = [];
    for await (const { range_response } of client.kv.RangeStream(byAge))
      streamed.push(...(range_response?.kvs ?? []).map((kv) => decodeUtf8(kv.key)));
    t.strictSame(
      streamed,
      Array.from({ length: 95 }, (_, i) => `s${i}`),
      'a target without an order is sorted by',
    );
    const count = client.kv.RangeStream({ key: key('s'), range_end: key('t'), count_only: true });
    for await (const { range_response } of count) t.equal(toSafeInteger(range_response?.count), 95);
    const sorted = client.kv.RangeStream({ key: key('s'), sort_order: etcdserverpb.RangeRequest.SortOrder.DESCEND });
    await t.rejects(sorted[Symbol.asyncIterator]().next(), {
      status: 12,
      message: 'RangeStream does not support custom sort orders',
    });
  });
});

t.test(
  'a lease can be granted, renewed and listed through a follower, and its keys are deleted when it expires',
  async (t) => {
    await withCluster(3, async ({ clients, leader }) => {
      const follower = clients[(leader + 1) % 3];
      if (!follower) throw new Error('no follower');
      const shortest = await follower.lease.LeaseGrant({ TTL: 1 });
      t.equal(toSafeInteger(shortest.TTL), 2, 'the shortest TTL is one and a half election timeouts, rounded up');
      await until(async () => (await follower.lease.LeaseLeases({})).leases.length, { equals: 0 });
      // A TTL of 10 s keeps the lease alive through the next steps even if the disk stalls.
      const { ID: lease } = await follower.lease.LeaseGrant({ TTL: 10 });
      await follower.kv.Put({ key: key('a'), value: key('1'), lease });
      await follower.kv.Put({ key: key('b'), value: key('2'), lease });
      async function* requests(): AsyncGenerator<{ ID: typeof lease }, void> {
        yield { ID: lease };
        yield { ID: fromId(404n) as typeof lease };
        await Promise.resolve();
      }
      const ttls: number[] = [];
      for await (const answer of follower.lease.LeaseKeepAlive(requests())) ttls.push(toSafeInteger(answer.TTL));
      t.strictSame(ttls, [10, 0], 'a keep-alive of an unknown lease answers 0');
      const left = await follower.lease.LeaseTimeToLive({ ID: lease, keys: true });
      t.strictSame(left.keys.map(decodeUtf8), ['a', 'b']);
      t.equal(toSafeInteger(left.grantedTTL), 10);
      t.equal((await follower.lease.LeaseLeases({})).leases.length, 1);
      // The lease is no longer renewed, so it expires and its keys are deleted.
      await until(async () => (await follower.kv.Range({ key: key('a') })).kvs.length, { equals: 0 });
      t.equal((await follower.kv.Range({ key: key('b') })).kvs.length, 0);
      t.equal((await follower.lease.LeaseTimeToLive({ ID: lease })).TTL.toString(), '-1');
    });
  },
);

t.test('a watch on a follower delivers every change in order, and survives a leader change', async (t) => {
  await withCluster(3, async ({ clients, leader, servers }) => {
    const follower = clients[(leader + 1) % 3];
    const writer = clients[(leader + 2) % 3];
    if (!follower || !writer) throw new Error('no follower');
    const seen: string[] = [];
    let created = false;
    const abort = new AbortController();
    async function* requests(): AsyncGenerator<etcdserverpb.WatchRequest.$Properties, void> {
      yield { create_request: { key: key('w/'), range_end: key('w0') } };
      await new Promise<void>((resolve) => abort.signal.addEventListener('abort', () => resolve(), { once: true }));
    }
    const watching = (async (): Promise<void> => {
      for await (const response of follower.watch.Watch(requests(), { signal: abort.signal })) {
        created ||= response.created;
        for (const event of response.events) seen.push(`${decodeUtf8(event.kv?.key)}=${decodeUtf8(event.kv?.value)}`);
      }
    })();
    markHandled(watching);
    await until(() => created);
    const expected: string[] = [];
    for (let i = 0; i < 20; i++) {
      if (i === 10) {
        const target = servers[(leader + 2) % 3]?.status().memberId ?? 0n;
        await clients[leader]?.maintenance.MoveLeader({ targetID: fromId(BigInt.asIntN(64, target)) });
      }
      await writer.kv.Put({ key: key(`w/${i}`), value: key(String(i)) });
      expected.push(`w/${i}=${i}`);
    }
    await until(() => seen.length >= 20);
    t.strictSame(seen, expected);
    t.equal(servers[(leader + 2) % 3]?.status().isLeader, true);
    abort.abort();
    await t.rejects(watching, { name: 'RpcError', status: 1 });
  });
});

t.test(
  'concurrent compare-and-swap increments through all members lose no update, and each is visible to the next read',
  async (t) => {
    await withCluster(3, async ({ clients }) => {
      const rounds = 5;
      const work = async (client: TestClient): Promise<void> => {
        for (let done = 0; done < rounds;) {
          const { kvs } = await client.kv.Range({ key: key('n') });
          const now = Number(decodeUtf8(kvs[0]?.value) || '0');
          const mod_revision = kvs[0]?.mod_revision ?? 0;
          const txn = await client.kv.Txn({
            compare: [{ key: key('n'), target: etcdserverpb.Compare.CompareTarget.MOD, mod_revision }],
            success: [{ request_put: { key: key('n'), value: key(String(now + 1)) } }],
          });
          if (!txn.succeeded) continue;
          done++;
          const after = await client.kv.Range({ key: key('n') });
          t.ok(
            Number(decodeUtf8(after.kvs[0]?.value)) > now,
            'a read after an acknowledged write sees it or a later one',
          );
        }
      };
      await Promise.all([...clients, ...clients].map(work));
      for (const client of clients)
        t.equal(decodeUtf8((await client.kv.Range({ key: key('n') })).kvs[0]?.value), String(6 * rounds));
    });
  },
);

t.test(
  'a member serves metrics and health checks on --listen-metrics-urls, but not the gRPC JSON gateway',
  async (t) => {
    const [metricsPort] = await reservePorts(1);
    const plan = await planCluster(1, { 'listen-metrics-urls': [`http://127.0.0.1:${metricsPort}`] });
    const servers = await startAll(plan);
    const get = async (path: string): Promise<Response> =>
      fetch(`http://127.0.0.1:${metricsPort}${path}`, { headers: { connection: 'close' } });
    t.match(await (await get('/metrics')).text(), /^etcd_server_has_leader 1$/m);
    t.equal(await (await get('/readyz')).text(), 'ok\n');
    t.equal((await get('/v3/kv/range')).status, 404, 'but nothing else');
    await Promise.all(servers.map((store) => store.close()));
    await t.rejects(get('/metrics'), /fetch failed/, 'closed with its member');
    await plan.clean();
  },
);

for (const kind of rpcServerKinds) {
  t.test(`${kind}: a member serves health checks, version and metrics over HTTP on its client port`, async (t) => {
    await withCluster(
      1,
      async ({ plan, clients: [client] }) => {
        const base = `http://${plan.endpoints[0]}`;
        const get = async (path: string): Promise<{ status: number; body: string }> => {
          const response = await fetch(base + path, { headers: { connection: 'close' } });
          return { status: response.status, body: await response.text() };
        };
        t.strictSame(await get('/health'), { status: 200, body: '{"health":"true","reason":""}' });
        t.strictSame(await get('/livez'), { status: 200, body: 'ok\n' });
        t.strictSame(await get('/readyz?verbose'), {
          status: 200,
          body: '[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n',
        });
        t.strictSame(await get('/readyz/linearizable_read'), { status: 200, body: 'ok\n' });
        t.strictSame(JSON.parse((await get('/version')).body), {
          etcdserver: '3.7.1',
          etcdcluster: '3.7.0',
          storage: '3.7.0',
        });
        await client?.kv.Put({ key: key('a') });
        await client?.kv.Put({ key: key('b') });
        await t.rejects(async () => client?.kv.Put({}), /key is not provided/);
        const metrics = (await get('/metrics')).body;
        const put = 'grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"';
        for (const name of [
          `grpc_server_started_total{${put}} 3`,
          `grpc_server_handled_total{${put},grpc_code="OK"} 2`,
          `grpc_server_handled_total{${put},grpc_code="InvalidArgument"} 1`,
          'etcd_server_has_leader 1',
          'etcd_server_leader_changes_seen_total',
          'etcd_disk_wal_fsync_duration_seconds_count',
          'etcd_disk_backend_commit_duration_seconds_count',
          /etcd_network_client_grpc_received_bytes_total \d/,
          /process_resident_memory_bytes \d{6}/,
        ]) {
          t.match(metrics, name);
        }
        const watch = openWatch(client as TestClient);
        watch.create({ key: key('a') });
        await watch.next();
        watch.close();
        const ended = async (): Promise<string | undefined> =>
          /handled_total\{.*grpc_method="Watch",grpc_code="(\w+)"\} 1/.exec((await get('/metrics')).body)?.[1];
        await until(async () => (await ended()) !== undefined);
        t.equal(await ended(), 'Canceled', 'a watch that its client ends');
        t.equal((await fetch(`${base}/health`, { method: 'POST', headers: { connection: 'close' } })).status, 405);
      },
      { 'grpc-server': kind },
    );
  });
}
