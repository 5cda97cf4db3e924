/**
 * Tests disaster recovery: restoring a cluster from a snapshot file, migrating from etcd, and saving a surviving
 * member's data.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { silentLogger } from '@flotilla/base';
import { storeSettings, restoreMember, saveSurvivor, snapshotStatus } from '@flotilla/store-server';
import { hasEtcd, startEtcd } from '@flotilla/mvcc/test/support/etcd';
import { type etcdserverpb, toId, toSafeInteger } from '@flotilla/wire';
import { type TestClient, connect, planCluster, startAll } from './support/cluster.ts';
import { openWatch } from './support/watch-client.ts';

const bytes = (text: string): Uint8Array => Buffer.from(text);
const everything = { key: bytes('\0'), range_end: bytes('\0') };

async function saveSnapshot({ maintenance }: TestClient, file: string): Promise<void> {
  const blobs: Uint8Array[] = [];
  for await (const { blob } of maintenance.Snapshot({})) blobs.push(blob);
  await fs.writeFile(file, Buffer.concat(blobs));
}

const plain = ({ kvs }: etcdserverpb.RangeResponse): string[] =>
  kvs.map((kv) => [kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease].join(' '));

t.test(
  'restoreMember turns the snapshot of a single member into a new three-member cluster with the same data',
  async (t) => {
    const old = await planCluster(1);
    const oldServers = await startAll(old);
    const oldClient = connect(old.endpoints[0] ?? '');
    const { ID } = await oldClient.lease.LeaseGrant({ TTL: 600 });
    for (let i = 0; i < 300; i++) await oldClient.kv.Put({ key: bytes(`k${i % 70}`), value: bytes(`v${i}`) });
    await oldClient.kv.Put({ key: bytes('leased'), lease: ID });
    await oldClient.kv.DeleteRange({ key: bytes('k5') });
    await oldClient.kv.Compact({ revision: 200 });
    const file = path.join(old.directory, 'snapshot.db');
    await saveSnapshot(oldClient, file);
    const before = await oldClient.kv.Range(everything);
    const past = await oldClient.kv.Range({ ...everything, revision: 250 });
    const hash = await oldClient.maintenance.HashKV({});
    oldClient.close();
    await Promise.all(oldServers.map((store) => store.close()));

    const plan = await planCluster(3, { 'initial-cluster-token': 'restored' });
    for (const { options } of plan.members) {
      const restored = await restoreMember(storeSettings(options), { file, logger: silentLogger });
      t.equal(restored.revision, toSafeInteger(before.header?.revision));
    }
    const servers = await startAll(plan);
    const clients = plan.endpoints.map(connect);
    try {
      t.not(servers[0]?.status().clusterId, oldServers[0]?.status().clusterId, 'another cluster');
      for (const client of clients) {
        const after = await client.kv.Range(everything);
        t.strictSame(plain(after), plain(before));
        t.equal(toSafeInteger(after.header?.revision), toSafeInteger(before.header?.revision));
        t.strictSame(plain(await client.kv.Range({ ...everything, revision: 250 })), plain(past));
        await t.rejects(client.kv.Range({ ...everything, revision: 199 }), { message: /compacted/ });
        t.equal((await client.maintenance.HashKV({})).hash, hash.hash);
        t.equal(toSafeInteger((await client.lease.LeaseTimeToLive({ ID })).grantedTTL), 600);
      }
      const put = await clients[1]?.kv.Put({ key: bytes('new'), value: bytes('life') });
      t.equal(toSafeInteger(put?.header?.revision), toSafeInteger(before.header?.revision) + 1);
      await clients[2]?.lease.LeaseRevoke({ ID });
      t.equal(toSafeInteger((await clients[0]?.kv.Range({ key: bytes('leased') }))?.count), 0);
      t.equal(new Set(servers.map((store) => store.status().memberId)).size, 3);
      t.equal(toId((await clients[0]?.maintenance.Status({}))?.leader) > 0n, true);
    } finally {
      for (const client of clients) client.close();
      await Promise.all(servers.map((store) => store.close()));
    }
    const again = await startAll(plan);
    const client = connect(plan.endpoints[0] ?? '');
    t.equal(Buffer.from((await client.kv.Range({ key: bytes('new') })).kvs[0]?.value ?? []).toString(), 'life');
    client.close();
    await Promise.all(again.map((store) => store.close()));
    for (const one of [old, plan]) await one.clean();
  },
);

t.test(
  "a cluster's data migrates from etcd through a snapshot restore, and back to etcd through make-mirror",
  { skip: !hasEtcd && 'no etcd' },
  async (t) => {
    const etcd = await startEtcd();
    const old = connect(etcd.target);
    const plan = await planCluster(1);
    const { ID } = await old.lease.LeaseGrant({ TTL: 600 });
    const puts = Array.from({ length: 100 }, (_, i) => ({ key: bytes(`k${i}`), value: Buffer.alloc(i * 100, i) }));
    await old.kv.Txn({ success: puts.map((put) => ({ request_put: put })) });
    for (const put of puts.slice(0, 5)) await old.kv.Put({ ...put, lease: ID });
    await old.kv.DeleteRange({ key: bytes('k5'), range_end: bytes('k6') });
    await old.kv.Compact({ revision: 4 });
    const etcdctl = (...words: string[]) => promisify(execFile)('etcdctl', [`--endpoints=${etcd.target}`, ...words]);
    await etcdctl('role', 'add', 'reader');
    const file = path.join(plan.directory, 'etcd.db');
    await etcdctl('snapshot', 'save', file);

    t.equal((await snapshotStatus(file)).revision, 8);
    for (const { options } of plan.members) await restoreMember(storeSettings(options), { file, logger: silentLogger });
    const servers = await startAll(plan);
    const [endpoint = ''] = plan.endpoints;
    const client = connect(endpoint);
    t.teardown(async () => {
      for (const one of [old, client]) one.close();
      await Promise.all([etcd.stop(), ...servers.map((store) => store.close())]);
      await plan.clean();
    });
    for (const revision of [0, 4, 7]) {
      const request = { ...everything, revision };
      t.strictSame(
        plain(await client.kv.Range(request)),
        plain(await old.kv.Range(request)),
        `at revision ${revision}`,
      );
    }
    await t.rejects(client.kv.Range({ ...everything, revision: 3 }), { message: /compacted/ });
    t.match((await promisify(execFile)('etcdctl', [`--endpoints=${endpoint}`, 'role', 'list'])).stdout, 'reader');
    t.equal(toSafeInteger((await client.lease.LeaseTimeToLive({ ID })).grantedTTL), 600);
    await client.lease.LeaseRevoke({ ID });
    const left = await client.kv.Range(everything);
    t.same([toSafeInteger(left.header?.revision), left.kvs.length], [9, 100 - 11 - 5]);

    await old.kv.DeleteRange(everything);
    const mirror = spawn('etcdctl', [`--endpoints=${endpoint}`, 'make-mirror', '--prefix=k', etcd.target], {
      stdio: 'ignore',
    });
    const ended = once(mirror, 'exit');
    const contents = ({ kvs }: etcdserverpb.RangeResponse) => kvs.map(({ key, value }) => [key, value].join(' '));
    await until(async () => mirror.exitCode !== null || (await old.kv.Range(everything)).kvs.length >= left.kvs.length);
    mirror.kill();
    await ended;
    t.strictSame(contents(await old.kv.Range(everything)), contents(left));
  },
);

t.test(
  'restoreMember rejects a missing, truncated or corrupt snapshot file, and a data directory that is not empty',
  async (t) => {
    const plan = await planCluster(1);
    const servers = await startAll(plan);
    const client = connect(plan.endpoints[0] ?? '');
    await client.kv.Put({ key: bytes('a'), value: bytes('1') });
    const file = path.join(plan.directory, 'snapshot.db');
    await saveSnapshot(client, file);
    client.close();
    await Promise.all(servers.map((store) => store.close()));
    const [member] = plan.members;
    const into = (name: string) => storeSettings({ ...member?.options, 'data-dir': path.join(plan.directory, name) });
    const restore = (name: string, from: string) => restoreMember(into(name), { file: from, logger: silentLogger });

    await t.rejects(restore('m1', file), { code: 'DATA_DIRECTORY', message: /is not empty/ });
    await t.rejects(restore('x', path.join(plan.directory, 'none')), { code: 'SNAPSHOT_DAMAGED' });
    const content = await fs.readFile(file);
    const damaged = path.join(plan.directory, 'damaged.db');
    await fs.writeFile(damaged, content.subarray(0, -1));
    await t.rejects(restore('y', damaged), { code: 'SNAPSHOT_DAMAGED', message: /its size is invalid/ });
    content[100] = (content[100] ?? 0) ^ 1;
    await fs.writeFile(damaged, content);
    await t.rejects(restore('z', damaged), { code: 'SNAPSHOT_DAMAGED', message: /checksum/ });
    await t.rejects(snapshotStatus(damaged), { code: 'SNAPSHOT_DAMAGED', message: /checksum/ });
    await plan.clean();
  },
);

t.test(
  'a restore with bumpRevisionBy keeps all keys, raises the revision, and compacts all earlier revisions',
  async (t) => {
    const old = await planCluster(1);
    const [oldStore] = await startAll(old);
    const oldClient = connect(old.endpoints[0] ?? '');
    for (let i = 0; i < 50; i++) await oldClient.kv.Put({ key: bytes(`k${i % 7}`), value: bytes(`v${i}`) });
    await oldClient.kv.DeleteRange({ key: bytes('k3') });
    const file = path.join(old.directory, 'snapshot.db');
    await saveSnapshot(oldClient, file);
    const status = await snapshotStatus(file);
    t.equal(status.revision, 52);
    // The count covers the 51 key changes, plus one row for the member and one for the Raft configuration.
    t.equal(status.keyCount, 51 + 2);
    t.equal(status.sizeBytes, (await fs.stat(file)).size - 32);
    const sameState = path.join(old.directory, 'same.db');
    await saveSnapshot(oldClient, sameState);
    t.equal((await snapshotStatus(sameState)).hash, status.hash);
    // The snapshot lacks these writes, but a watcher may have seen them.
    for (let i = 0; i < 20; i++) await oldClient.kv.Put({ key: bytes('later') });
    const before = await oldClient.kv.Range({ ...everything, revision: 52 });
    oldClient.close();
    await oldStore?.close();

    const plan = await planCluster(1);
    const [member] = plan.members;
    const settings = storeSettings(member?.options ?? {});
    const restored = await restoreMember(settings, { file, logger: silentLogger, bumpRevisionBy: 1000 });
    t.equal(restored.revision, 1052);
    for (const round of ['after the restore', 'after another start']) {
      const [store] = await startAll(plan);
      const client = connect(plan.endpoints[0] ?? '');
      const after = await client.kv.Range(everything);
      t.strictSame(plain(after).slice(0, 6), plain(before), round);
      const watch = openWatch(client);
      watch.create({ key: bytes('k1'), start_revision: 60 });
      let compacted = 0;
      while (compacted === 0) {
        for (const { compact_revision: told } of await watch.next()) compacted = toSafeInteger(told);
      }
      t.equal(compacted, 1052, 'a watcher from before is told to read anew');
      watch.close();
      await t.rejects(client.kv.Range({ ...everything, revision: 1051 }), { message: /compacted/ });
      t.strictSame(plain(await client.kv.Range({ ...everything, revision: 1052 })), plain(before));
      const put = await client.kv.Put({ key: bytes('z'), value: bytes(round) });
      t.equal(toSafeInteger(put.header?.revision), round === 'after the restore' ? 1053 : 1054);
      client.close();
      await store?.close();
    }
    const other = await planCluster(1);
    const beyond = restoreMember(storeSettings(other.members[0]?.options ?? {}), {
      file,
      logger: silentLogger,
      bumpRevisionBy: Number.MAX_SAFE_INTEGER,
    });
    await t.rejects(beyond, { code: 'REVISION_TOO_LARGE' });
    for (const one of [old, plan, other]) await one.clean();
  },
);

t.test(
  'saveSurvivor builds a snapshot at the latest acknowledged revision from the data directory of any one member of a stopped cluster',
  async (t) => {
    const lost = await planCluster(2);
    const servers = await startAll(lost);
    const client = connect(lost.endpoints[0] ?? '');
    for (let i = 0; i < 20; i++) await client.kv.Put({ key: bytes(`k${i}`), value: bytes('v') });
    client.close();
    await Promise.all(servers.map((store) => store.close()));

    for (const { options } of lost.members) {
      const file = path.join(lost.directory, 'snapshot.db');
      await saveSurvivor(storeSettings(options), { file, logger: silentLogger });
      t.equal((await snapshotStatus(file)).revision, 21);
    }
    const empty = storeSettings({ 'data-dir': path.join(lost.directory, 'nothing') });
    await t.rejects(saveSurvivor(empty, { file: 'unused', logger: silentLogger }), { code: 'FORCE_REFUSED' });
    await lost.clean();
  },
);
