/** Tests on the real disk which directories a member and a restore refuse, and that they leave them unchanged. */
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import t, { type Test } from 'tap';
import { silentLogger as logger } from '@flotilla/base';
import { type StoreOptionValues, storeSettings, restoreMember, saveKeys, startStore } from '@flotilla/store-server';
import { connect, planCluster } from '../support/cluster.ts';

const key = Buffer.from('key');

async function prepare(t: Test, paths: readonly string[]) {
  const plan = await planCluster(1);
  t.teardown(() => plan.clean());
  const options = plan.members[0]?.options;
  const settings = storeSettings({ ...options });
  for (const path of paths.map((name) => join(settings.dataDir, name))) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, 'data');
  }
  const file = join(plan.directory, 'snapshot.db');
  const start = (more?: Partial<StoreOptionValues>) => startStore({ settings: storeSettings({ ...options, ...more }) });
  return {
    directory: settings.dataDir,
    start,
    save: () => saveKeys(Readable.from([[{ key, value: key }]]), { file, directory: `${file}.state` }),
    restore: () => restoreMember(settings, { file, logger }),
    async countKeys() {
      const store = await start();
      await store.ready;
      const client = connect(plan.endpoints[0] ?? '');
      const { kvs } = await client.kv.Range({ key });
      client.close();
      await store.close();
      return kvs.length;
    },
  };
}

const wal = '0000000000000000-0000000000000000.wal';
const https = ['https://127.0.0.1:0'];

for (const path of [
  'member/snap/db',
  `member/wal/${wal}`,
  'snap/db',
  wal,
  'state.db',
  'raft/raft.db',
  'version-2/log.1',
]) {
  t.test(`a directory with another store's ${path} is refused and stays unchanged`, async (t) => {
    const { directory, start, restore } = await prepare(t, [path]);
    const before = readdirSync(directory, { recursive: true });
    const refusal = {
      code: 'DATA_FOREIGN',
      message: /snap|wal/.test(path) ? /store restore/ : /another data directory/,
    };
    await t.rejects(start({ 'auto-tls': true, 'listen-client-urls': https, 'advertise-client-urls': https }), refusal);
    await t.rejects(restore(), refusal);
    t.strictSame(readdirSync(directory, { recursive: true }), before);
  });
}

const bystanders = ['lost+found/#12', '.keep', 'member_id', 'snap'];

t.test('unrelated files in the data directory do not keep a member from starting', async (t) => {
  t.equal(await (await prepare(t, bystanders)).countKeys(), 0);
});

t.test('no member starts after a failed restore, which can be repeated in place, as a mount point needs', async (t) => {
  const { directory, start, save, restore, countKeys } = await prepare(t, [...bystanders, 'restore-lock/CURRENT']);
  const { ino } = statSync(directory);
  await t.rejects(restore(), { code: 'SNAPSHOT_DAMAGED' });
  for (const flags of [{}, { 'initial-cluster-state': 'existing' }, { 'force-new-cluster': true }])
    await t.rejects(start(flags), { code: 'RESTORE_UNFINISHED' });
  await save();
  await restore();
  t.equal(statSync(directory).ino, ino);
  for (const name of bystanders) t.ok(statSync(join(directory, name)).isFile());
  t.equal(await countKeys(), 1);
});

t.test('a first start does not delete what has the name of its identity file', async (t) => {
  const { directory, countKeys } = await prepare(t, ['identity/key']);
  await t.rejects(countKeys(), { code: 'DATA_MISSING' });
  t.ok(existsSync(join(directory, 'identity/key')));
});

t.test("a restore does not delete a member's data that was put back after a failed restore", async (t) => {
  const { directory, restore, countKeys } = await prepare(t, []);
  await countKeys();
  renameSync(directory, `${directory}.aside`);
  await t.rejects(restore(), { code: 'SNAPSHOT_DAMAGED' });
  cpSync(`${directory}.aside`, directory, { recursive: true });
  const before = readdirSync(directory, { recursive: true });
  await t.rejects(restore(), { code: 'DATA_DIRECTORY' });
  t.strictSame(readdirSync(directory, { recursive: true }), before);
});

t.test('of two simultaneous restores into one directory, one succeeds', async (t) => {
  const { save, restore, countKeys } = await prepare(t, ['restoring']);
  await save();
  const results = await Promise.allSettled([restore(), restore()]);
  t.strictSame(results.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  t.equal(await countKeys(), 1);
});
