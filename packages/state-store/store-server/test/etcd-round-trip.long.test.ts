/**
 * Takes random stores from Flotilla to a real etcd and back, by way of snapshot files. The original store keeps running
 * as the model. Set `ETCD_PATH` to test another release of etcd.
 */
import fs from 'node:fs/promises';
import path from 'node:path';
import fc from 'fast-check';
import t, { type Test } from 'tap';
import { silentLogger } from '@flotilla/base';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { storeSettings, convertSnapshotForEtcd, restoreMember } from '@flotilla/store-server';
import { askEndpoint, withoutIds } from '@flotilla/mvcc/test/support/differential';
import { hasEtcd, runEtcdutl, startEtcd } from '@flotilla/mvcc/test/support/etcd';
import { text, typed, write } from '@flotilla/mvcc/test/support/operations';
import { type CallOptions, fromId, toId, toSafeInteger } from '@flotilla/wire';
import { plain } from '@flotilla/wire/test/support/plain';
import { type TestClient, connect, planCluster, startAll } from './support/cluster.ts';
import { rejection, withToken } from './support/credentials.ts';
import { openWatch } from './support/watch-client.ts';

const skip = !hasEtcd && 'no etcd';
const everything = { key: text('\0'), range_end: text('\0') };

/** Large values fill history pages, of which a compaction rewrites only some, and need overflow pages in bbolt. */
const largePut = fc
  .record({ key: fc.constantFrom('large', 'larger').map(text), bytes: fc.integer({ min: 3000, max: 20_000 }) })
  .map(({ key, bytes }) => () => ({ key, value: Buffer.alloc(bytes, bytes) }));
const compaction = fc.nat(20).map((back) => (newest: number) => ({ revision: newest - back, physical: true }));
const grant = fc
  .record({ ID: fc.bigInt(1n, 2n ** 63n - 2n).map(fromId), TTL: fc.integer({ min: 3600, max: 9e9 }) })
  .map((request) => () => request);
const operation = fc.oneof(
  { weight: 80, arbitrary: write },
  { weight: 12, arbitrary: typed('put', largePut) },
  { weight: 2, arbitrary: typed('leaseGrant', grant) },
  { weight: 1, arbitrary: typed('compact', compaction) },
);
const permission = fc.record({
  permType: fc.constantFrom(0, 1, 2),
  key: fc.constantFrom('a', 'b').map(text),
  range_end: fc.constantFrom('', 'c', '\0').map(text),
});
/** A user, and a role of the same name. */
const account = fc.record({
  name: fc.string({ unit: 'grapheme', minLength: 5 }),
  hasPassword: fc.boolean(),
  permissions: fc.array(permission, { maxLength: 3 }),
});
const randomStore = fc.record({
  operations: fc.array(operation, { maxLength: 300, size: 'max' }),
  accounts: fc.uniqueArray(account, { selector: ({ name }) => name, maxLength: 4 }),
});

async function startFlotilla(t: Test, snapshot?: string): Promise<TestClient & { readonly directory: string }> {
  const plan = await planCluster(1, { 'bcrypt-cost': 4 }, { onRamDisk: true });
  if (snapshot !== undefined)
    await restoreMember(storeSettings(plan.members[0]?.options ?? {}), { file: snapshot, logger: silentLogger });
  const [store] = await startAll(plan);
  const client = connect(plan.endpoints[0] ?? '');
  t.teardown(async () => {
    client.close();
    await store?.close();
    await plan.clean();
  });
  return { ...client, directory: plan.directory };
}

async function readRevision({ kv }: TestClient, as?: CallOptions): Promise<number> {
  return toSafeInteger((await kv.Range({ key: text('a') }, as)).header?.revision);
}

/** Logs in as root, if the store demands a login. */
async function logIn(client: TestClient): Promise<CallOptions> {
  if ((await rejection(readRevision(client))) === 'ok') return {};
  return withToken((await client.auth.Authenticate({ name: 'root', password: 'secret' })).token);
}

async function saveSnapshot(client: TestClient, file: string): Promise<void> {
  const blobs: Uint8Array[] = [];
  for await (const { blob } of client.maintenance.Snapshot({}, await logIn(client))) blobs.push(blob);
  await fs.writeFile(file, blobs);
}

/** Reads the keys at the oldest and the newest revision, and all events in between. */
async function readHistory(client: TestClient, as: CallOptions): Promise<object> {
  const newest = await readRevision(client, as);
  const probe = (revision: number) => rejection(client.kv.Range({ key: text('a'), revision }, as));
  let oldest = newest;
  while (oldest > 1 && (await probe(oldest - 1)) === 'ok') oldest--;
  const ranges = await Promise.all(
    [oldest, newest].map((revision) => client.kv.Range({ ...everything, revision }, as)),
  );
  const watch = openWatch(client, as);
  watch.create({ ...everything, start_revision: oldest + 1 });
  const events = [];
  do for (const response of await watch.next()) events.push(...response.events);
  while (toSafeInteger(events.at(-1)?.kv?.mod_revision ?? oldest) < newest);
  watch.close();
  return { oldest, ranges: withoutIds(ranges.map(plain)), events: events.map(plain) };
}

/** Reads everything that a move must keep. */
async function readStore(client: TestClient): Promise<object> {
  const { auth, lease } = client;
  const as = await logIn(client);
  const found: Record<string, unknown> = { needsLogin: 'metadata' in as, ...(await readHistory(client, as)) };
  for (const { ID = 0 } of (await lease.LeaseLeases({}, as)).leases) {
    const { grantedTTL, keys } = await lease.LeaseTimeToLive({ ID, keys: true }, as);
    found[`lease ${toId(ID)}`] = [toId(grantedTTL), keys.map((key) => Buffer.from(key).toString('hex')).sort()];
  }
  for (const name of (await auth.UserList({}, as)).users) {
    const canLogIn = (await rejection(auth.Authenticate({ name, password: 'secret' }))) === 'ok';
    found[`user ${name}`] = { canLogIn, roles: (await auth.UserGet({ name }, as)).roles };
  }
  for (const role of (await auth.RoleList({}, as)).roles)
    found[`role ${role}`] = (await auth.RoleGet({ role }, as)).perm.map(plain);
  return found;
}

/** Writes to keys, revokes a lease and compacts, which shows whether a store can continue from what it has restored. */
async function carryOn(client: TestClient): Promise<void> {
  const as = await logIn(client);
  const revision = await readRevision(client, as);
  const { kvs } = await client.kv.Range({ ...everything, limit: 20 }, as);
  for (const { key = null } of kvs) await client.kv.Put({ key, value: text('moved'), ignore_lease: true }, as);
  await rejection(client.lease.LeaseRevoke({ ID: 7 }, as));
  await rejection(client.kv.Compact({ revision, physical: true }, as));
}

function roundTrip(subject: string, fill: (client: TestClient) => Promise<void>): void {
  void t.test(`${subject} is the same after a move to etcd, and after the move back`, { skip }, async (t) => {
    const original = await startFlotilla(t);
    await fill(original);
    const file = path.join(original.directory, 'snapshot.db');
    const output = path.join(original.directory, 'converted.db');
    await saveSnapshot(original, file);
    await convertSnapshotForEtcd({ file, output });
    // This command runs bbolt's check of all pages.
    await runEtcdutl('snapshot', 'status', output);
    const server = await startEtcd([], output);
    const etcd = connect(server.target);
    t.teardown(async () => {
      etcd.close();
      await server.stop();
    });
    t.strictSame(await readStore(etcd), await readStore(original), 'in etcd');

    await Promise.all([original, etcd].map(carryOn));
    const expected = await readStore(original);
    t.strictSame(await readStore(etcd), expected, 'after more writes');
    await saveSnapshot(etcd, file);
    t.strictSame(await readStore(await startFlotilla(t, file)), expected, 'back in Flotilla');
  });
}

const stores = fc.sample(randomStore, { seed, unbiased: true, numRuns: sized({ small: 4, full: 40 }) });
for (const [number, { operations, accounts }] of stores.entries()) {
  roundTrip(`random store ${number}`, async (client) => {
    const { auth, kv, lease } = client;
    for (const operationAt of operations)
      await askEndpoint({ ...kv, ...lease }, operationAt(await readRevision(client)));
    for (const { name, hasPassword, permissions } of accounts) {
      await auth.RoleAdd({ name });
      for (const perm of permissions) await auth.RoleGrantPermission({ name, perm });
      await auth.UserAdd({ name, ...(hasPassword ? { password: 'secret' } : { options: { no_password: true } }) });
      await auth.UserGrantRole({ user: name, role: name });
    }
    if (number % 2 === 1) return;
    await auth.UserAdd({ name: 'root', password: 'secret' });
    await auth.UserGrantRole({ user: 'root', role: 'root' });
    await auth.AuthEnable({});
  });
}

roundTrip('an empty store', () => Promise.resolve());

roundTrip('a store whose last change is a compacted deletion', async ({ kv }) => {
  await kv.Put({ key: text('a') });
  await kv.DeleteRange(everything);
  await kv.Compact({ revision: 3, physical: true });
});

// Each value fills a leaf, and a branch page has room for 123 leaves, so the last leaf is left over.
roundTrip(
  'a store with three levels of pages, which still holds the first of many compacted versions',
  async (client) => {
    const put = (key: string) => client.kv.Put({ key: text(key), value: Buffer.alloc(3000) });
    await put('a');
    for (let i = 0; i < 2 * 123; i++) await put(`k${i}`);
    for (let i = 0; i < 100; i++) await put('a');
    await client.kv.Compact({ revision: await readRevision(client), physical: true });
  },
);
