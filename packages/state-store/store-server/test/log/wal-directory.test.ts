/** Tests `--wal-dir` with a real member. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger } from '@flotilla/base';
import { type StoreOptionValues, storeSettings, restoreMember, saveSurvivor, startStore } from '@flotilla/store-server';
import { connect, planCluster } from '../support/cluster.ts';

t.test('a member keeps its log in --wal-dir, and never starts with only one of its two directories', async (t) => {
  const plan = await planCluster(1, {}, { onRamDisk: true });
  t.teardown(() => plan.clean());
  const at = (name: string): string => join(plan.directory, name);
  const settingsWith = (flags: Partial<StoreOptionValues>) =>
    storeSettings({ ...plan.members[0]?.options, 'data-dir': at('data'), 'wal-dir': at('wal'), ...flags });
  /** Runs the member for one put, and returns how many puts it had before. */
  const countRuns = async (flags: Partial<StoreOptionValues>): Promise<number> => {
    const member = await startStore({ settings: settingsWith(flags) });
    await member.ready;
    const client = connect(plan.endpoints[0] ?? '');
    const { prev_kv: previous } = await client.kv.Put({ key: Buffer.from('runs'), prev_kv: true });
    client.close();
    await member.close();
    return Number(previous?.version ?? 0);
  };

  mkdirSync(at('wal/lost+found'), { recursive: true });
  t.equal(await countRuns({}), 0);
  t.equal(readdirSync(at('wal/log')).length, 1);
  t.notOk(existsSync(at('data/log')));

  for (const wal of ['', at('unmounted')]) {
    await t.rejects(countRuns({ 'wal-dir': wal }), { code: 'DATA_MISSING', message: '--wal-dir' });
  }
  await t.rejects(countRuns({ 'data-dir': at('empty') }), { message: 'holds a log, but' });
  mkdirSync(at('etcd'));
  writeFileSync(at('etcd/0000000000000000-0000000000000000.wal'), '');
  await t.rejects(countRuns({ 'data-dir': at('empty'), 'wal-dir': at('etcd') }), { message: 'holds the data of etcd' });
  t.equal(await countRuns({}), 1, 'the refused starts have lost nothing');

  const snapshot = { file: at('snapshot'), logger: silentLogger };
  await saveSurvivor(settingsWith({}), snapshot);
  await t.rejects(restoreMember(settingsWith({ 'data-dir': at('new') }), snapshot), { message: 'holds a log, but' });
  const restored = { 'data-dir': at('new'), 'wal-dir': at('new/wal') };
  await restoreMember(settingsWith(restored), snapshot);
  t.equal(await countRuns(restored), 2, 'a restore uses --wal-dir too, even inside the data directory');

  await restoreMember(settingsWith({ 'data-dir': at('again'), 'wal-dir': '' }), snapshot);
  await t.rejects(
    countRuns({ ...restored, 'data-dir': at('again') }),
    { message: 'has a log of its own' },
    'the log from before a restore is not replayed onto the restored state',
  );
  t.equal(await countRuns({ 'data-dir': at('again'), 'wal-dir': `${at('again')}/` }), 2);
});
