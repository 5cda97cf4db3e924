/** Tests snapshots of the store, the snapshot schedule, and the content of backup files. */
import { existsSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { startStore } from '@flotilla/backup/test/support/store';
import { createSteppedClock, hour, noon } from '@flotilla/base/test/support/clocks';
import { writeMachineRecord } from '@flotilla/cluster';
import type { EtcdClient } from '@flotilla/store-client';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import { Encrypter } from 'age-encryption';
import t from 'tap';
import { type Members, packMembers } from '../dist/snapshots/archive.js';
import { backupId, installKeys, openBackupFile, parseManifest } from '../dist/snapshots/backup-file.js';
import { snapshotCluster, withScratch } from '../dist/snapshots/cluster-snapshot.js';
import { listSnapshots, snapshotFile } from '../dist/snapshots/snapshot-files.js';
import { changeSchedule, planSnapshots, readSchedule, saveSnapshot } from '../dist/snapshots/snapshots.js';
import { createContext, serverRecord, signal, startKind } from './support/bench.ts';

const etcd = await startStore(t);
const schedulePlace = { namespace: 'kube-system', name: 'flotilla-snapshots' };

t.test('saveSnapshot rejects the snapshot of a lagging store member, and leaves no file behind', async (t) => {
  const [directory, leader, own] = [createDirectory(t), await startStore(t), await startStore(t)];
  // Two stores simulate a lagging member: a linearizable read returns the leader's revision, whereas the snapshot
  // contains only what the local member has applied.
  const save = () => saveSnapshot({ ...own, kv: leader.kv }, join(directory, 'a.db'), signal);
  const { header } = await leader.kv.put({ key: '/acknowledged' });
  t.equal(
    await describeFailure(save()),
    "STORE_BEHIND: this server's member lags behind the others: try again, or on another server",
  );
  t.strictSame(readdirSync(directory), []);
  await own.kv.put({ key: '/acknowledged' });
  t.equal(await save(), header.revision);
  await own.kv.put({ key: '/later' });
  t.equal(await save(), header.revision + 1);
  t.strictSame(readdirSync(directory), ['a.db']);
});

t.test('saveSnapshot fails if the snapshot is corrupt or would fill the disk', async (t) => {
  const directory = createDirectory(t);
  const save = (changes: object) =>
    describeFailure(
      saveSnapshot({ ...etcd, maintenance: { ...etcd.maintenance, ...changes } }, `${directory}/a.db`, signal),
    );
  t.equal(
    await save({ status: () => Promise.resolve({ dbSizeInUseBytes: 2 ** 60 }) }),
    `NO_SPACE: the disk is too full for ${directory}/a.db`,
  );
  t.match(await save({ snapshot: () => Readable.from([Buffer.from('cut off')]) }), /^SNAPSHOT_DAMAGED/);
  t.strictSame(readdirSync(directory), []);
});

t.test('snapshots of unknown origin are marked as saved, once', async (t) => {
  const names = ['2026-01-01T00-00-00Z.db', '2026-01-02T00-00-00Z.db', '2026-01-02T00-00-00Z.saved.db'];
  const directory = createDirectory(t, Object.fromEntries(names.map((name) => [name, ''])));
  const saved = () => listSnapshots(directory).map(({ isSaved }) => isSaved);
  t.strictSame(saved(), [true, true, true]);
  writeFileSync(snapshotFile(directory, noon), '');
  writeFileSync(snapshotFile(directory, noon + 1000), '');
  t.strictSame(saved(), [true, true, true, false, false]);
});

t.test('snapshot files are named by their timestamp, and listSnapshots ignores other files', async (t) => {
  const files = {
    '2026-06-01T12-00-00Z.db': 'abc',
    '2026-01-01T00-00-00Z.db': '',
    '2026-06-02T00-00-00Z.db.part': '',
    'myZ.db': '',
    '.marked': '',
    '2026-06-01': '',
  };
  const directory = createDirectory(t, files);
  t.strictSame(listSnapshots(directory), [
    {
      file: `${directory}/2026-01-01T00-00-00Z.db`,
      takenMs: Date.parse('2026-01-01T00:00:00Z'),
      sizeBytes: 0,
      isSaved: false,
    },
    { file: `${directory}/2026-06-01T12-00-00Z.db`, takenMs: noon, sizeBytes: 3, isSaved: false },
  ]);
  t.strictSame(listSnapshots(`${directory}/absent`), []);
  t.equal(snapshotFile(directory, noon + 61_234), `${directory}/2026-06-01T12-01-01Z.db`);
  t.equal(readdirSync(directory).length, 5, 'only the interrupted snapshot is removed');
  const second = snapshotFile(directory, noon + 250);
  t.equal(second, `${directory}/2026-06-01T12-00-00.250Z.db`, 'a snapshot never replaces one of the same second');
  writeFileSync(second, '');
  t.strictSame(listSnapshots(directory).at(-1), { file: second, takenMs: noon + 250, sizeBytes: 0, isSaved: false });
  const saved = snapshotFile(directory, noon + 1000, { isSaved: true });
  writeFileSync(saved, '');
  t.match(listSnapshots(directory).at(-1), { file: /T12-00-01Z\.saved\.db$/, takenMs: noon + 1000, isSaved: true });
  snapshotFile(`${directory}/new/snapshots`, noon);
  t.equal(statSync(`${directory}/new/snapshots`).mode & 0o777, 0o700);
});

t.test(
  'planSnapshots makes a snapshot due after the interval, and expires old snapshots only if a recent one exists',
  async (t) => {
    const cases = [
      ['6h', [], true, []],
      ['6h', [-6], true, []],
      ['6h', [-5.9], false, []],
      ['6h', [0], false, []],
      ['6h', [-20, -14, -8], true, []],
      ['6h', [-20, -14, -8, -2], false, [-20, -14]],
      ['6h', [5], true, []],
      ['6h', [-8, -2, 5], false, [5]],
      ['6h', [-2, 0], false, []],
      // The clock has jumped 400 days ahead, or back, and one snapshot has been taken since.
      ['6h', [-9606, -9600, 0], false, []],
      ['6h', [0, 9600, 9606], false, []],
      ['6h', [-9606, -9600, -6, 0], false, [-9606]],
      ['6h', [-400, -300, -200, -100, 0], false, [-400]],
      ['0', [-20, -14, -8], false, []],
    ] as const;
    for (const [interval, hours, isDue, expired] of cases) {
      const snapshots = (list: readonly number[]) =>
        list.map((one) => ({ file: '', sizeBytes: 0, isSaved: false, takenMs: noon + one * hour }));
      t.strictSame(
        planSnapshots(snapshots(hours), { interval, retention: 2 }, noon),
        { isDue, expired: snapshots(expired) },
        hours.join(),
      );
    }
  },
);

t.test('a saved snapshot never expires, and displaces no scheduled one', async (t) => {
  const all = [-9, -8, -7, -2, -1].map((at) => ({
    file: '',
    sizeBytes: 0,
    isSaved: at % 2 !== 0,
    takenMs: noon + at * hour,
  }));
  t.strictSame(planSnapshots(all, { interval: '6h', retention: 1 }, noon).expired, [all[1]]);
});

t.test(
  'changeSchedule changes the snapshot interval and the retention independently, and changes nothing if a value is invalid',
  async (t) => {
    const api = createMemoryServer().client();
    t.strictSame(await readSchedule(api, signal), { interval: '6h', retention: 8 });
    await create(api, configMaps, { metadata: schedulePlace });
    t.strictSame(await changeSchedule(api, { interval: '1m' }, signal), { interval: '1m', retention: 8 });
    t.strictSame(await changeSchedule(api, { retention: '1' }, signal), { interval: '1m', retention: 1 });
    const invalid = 'INVALID_SCHEDULE: the snapshot schedule is invalid:';
    for (const interval of ['59s', '-1h', 'daily'])
      t.equal(
        await describeFailure(changeSchedule(api, { interval }, signal)),
        `${invalid} the interval "${interval}" is neither 0 nor a duration of 1m or more`,
      );
    for (const retention of ['0', '1.5'])
      t.equal(
        await describeFailure(changeSchedule(api, { retention }, signal)),
        `${invalid} the retention "${retention}" is not a positive number`,
      );
    t.strictSame(await changeSchedule(api, { interval: '0' }, signal), { interval: '0', retention: 1 });
  },
);

t.test('the snapshots component takes a due snapshot exactly once, and removes expired snapshots', async (t) => {
  const [api, clock, directory] = [
    createMemoryServer().client(),
    createSteppedClock(),
    createDirectory(t, { '.marked': '', '2026-06-01T10-30-00Z.db': '' }),
  ];
  await create(api, configMaps, { metadata: schedulePlace, data: { interval: '1h', retention: '1' } });
  const { logger } = await startKind(t, 'snapshots', { directory }, { clock, admin: { api, etcd } });
  await clock.step();
  await clock.step();
  t.strictSame(readdirSync(directory), ['.marked', '2026-06-01T12-00-20Z.db']);
  t.strictSame(logger.take(), [
    ['info', 'saved a snapshot', { file: `${directory}/2026-06-01T12-00-20Z.db`, revision: 1 }],
  ]);
  await api
    .resource(configMaps)
    .update({ apiVersion: 'v1', kind: 'ConfigMap', metadata: schedulePlace, data: { retention: '0' } });
  await clock.step();
  t.match(logger.take(), [['warn', 'failed to take a scheduled snapshot']]);
});

/** Writes an encrypted backup file with a minimal scrypt work factor, so that tests can decrypt it quickly. */
async function writeWeakArchive(file: string, members: Members): Promise<void> {
  const encrypter = new Encrypter();
  encrypter.setPassphrase('secret');
  encrypter.setScryptWorkFactor(1);
  writeFileSync(file, await encrypter.encrypt(await buffer(packMembers(members))));
}

t.test(
  "a backup file contains the cluster's CA and service account keys but not the store's CA key, and openBackupFile extracts only expected files",
  async (t) => {
    const context = createContext(t, {
      'pki/ca.key': 'CA',
      'pki/sa.key': 'SA',
      'pki/store/ca.key': 'STORE',
      'pki/datastore.json': '{}',
    });
    const [directory, restored, takenAt] = [createDirectory(t), createContext(t).state, '2026-06-01T12:00:00.000Z'];
    writeMachineRecord(context.state, serverRecord);
    const members = await snapshotCluster({ ...context, etcd, isDatastore: false }, directory, { takenAt });
    t.strictSame([...members.keys()], ['backup.json', 'snapshot.db', 'pki/sa.key', 'pki/ca.key']);
    const file = join(directory, 'backup');
    const open = (passphrase = 'secret', into = createDirectory(t)) => openBackupFile({ file, passphrase }, into);
    await writeWeakArchive(file, new Map([['pki/store/ca.key', context.state.machine], ...members]));
    const backup = await open();
    t.hasStrict(backup, {
      takenAt,
      settings: serverRecord.settings,
      revision: 1,
      id: await backupId(file),
      datastoreRevision: undefined,
    });
    t.strictSame(readdirSync(`${backup.directory}/pki`), ['ca.key', 'sa.key']);
    t.strictSame(
      ['pki', 'pki/ca.key'].map((name) => statSync(join(backup.directory, name)).mode & 0o777),
      [0o700, 0o600],
    );
    await installKeys(backup, restored);
    t.equal(readFileSync(`${restored.pki}/sa.key`, 'utf8'), 'SA');

    t.equal(await describeFailure(open('wrong')), `WRONG_PASSPHRASE: the passphrase does not open ${file}`);
    t.match(
      await describeFailure(open('secret', context.state.machine)),
      /^BACKUP_DAMAGED: .* can't be unpacked: E[A-Z]+/,
    );
    for (const name of ['backup.json', 'snapshot.db', 'pki/ca.key']) {
      await writeWeakArchive(file, new Map([...members].filter(([one]) => one !== name)));
      t.equal(await describeFailure(open()), `BACKUP_DAMAGED: ${file} is not a backup of Flotilla: it has no ${name}`);
    }
    t.not(await backupId(file), backup.id);
    writeFileSync(file, 'plain text\n');
    t.match(await describeFailure(open()), /^BACKUP_DAMAGED: .* is damaged, or is not a backup of Flotilla: /);
    t.match(await describeFailure(backupId('/absent')), /^BACKUP_DAMAGED: \/absent can't be read: ENOENT/);
    t.match(await describeFailure(buffer(packMembers(new Map([['a', directory]])))), /EISDIR/);
  },
);

t.test(
  'the backup of an external etcd contains all objects at one revision, except keys that have a lease',
  async (t) => {
    const [context, directory, source] = [createContext(t), createDirectory(t), await startStore(t)];
    writeMachineRecord(context.state, serverRecord);
    const { id: lease } = await source.lease.grant({ ttlSeconds: 600 });
    const pods = Array.from({ length: 120 }, (_, i) => ({ type: 'put', key: `/registry/pods/name-${i}-end` }) as const);
    const { header } = await source.kv.txn({
      success: [...pods, { type: 'put', key: '/registry/events/leased', lease }, { type: 'put', key: '/foreign' }],
    });
    const range: EtcdClient['kv']['range'] = async (...args) => {
      const page = await source.kv.range(...args);
      await source.kv.put({ key: '/registry/too-late' });
      return page;
    };
    await snapshotCluster(
      { ...context, etcd: { ...source, kv: { ...source.kv, range } }, isDatastore: true },
      directory,
      { takenAt: '' },
    );
    const content = readFileSync(`${directory}/snapshot.db`, 'latin1');
    t.equal(new Set(content.match(/name-\d+-end/g)).size, 120);
    t.notMatch(content, /leased|foreign|too-late/);
    t.equal(parseManifest(readFileSync(`${directory}/backup.json`, 'utf8'), '').datastoreRevision, header.revision);
    t.strictSame(readdirSync(directory), ['backup.json', 'snapshot.db']);
  },
);

t.test('parseManifest rejects a backup manifest that is incomplete or has a newer format', async (t) => {
  const good = { format: 1, takenAt: 'now', settings: serverRecord.settings, tlsSans: [] };
  const parse = (text: string) => describeFailure(() => parseManifest(text, 'x'));
  t.equal(await parse(JSON.stringify(good)), 'no failure');
  t.equal(
    await parse(JSON.stringify({ ...good, format: 2 })),
    'BACKUP_TOO_NEW: x was written by a newer Flotilla: restore it with that version',
  );
  const damaged = [null, { ...good, settings: {} }, { ...good, schedule: {} }, { format: '2' }].map((one) =>
    JSON.stringify(one),
  );
  for (const text of ['{', ...damaged])
    t.equal(await parse(text), 'BACKUP_DAMAGED: x has an invalid backup.json', text);
});

t.test(
  'withScratch creates a private directory for unencrypted backup content, and removes it even after a failure',
  async (t) => {
    const directory = join(createDirectory(t, { 'scratch/left-over': '' }), 'scratch');
    const fail = (path: string) =>
      Promise.reject(
        new Error(`${basename(path)} ${(statSync(path).mode & 0o777).toString(8)} [${readdirSync(path).join()}]`),
      );
    t.match(await describeFailure(withScratch(directory, fail)), 'scratch 700 []');
    t.notOk(existsSync(directory));
  },
);
